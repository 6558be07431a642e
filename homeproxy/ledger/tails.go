package ledger

import (
	"mosix/internal/abi"
	"mosix/internal/id"
)

// An agent of release 0235e809 makes appends at once, and records them as Appends and Foreign entries. The
// agent that follows it asks for a copy, which makes them final. A takeover before that copy cuts them off.

// tail is the end of a file that the guest has appended since the copy.
type tail struct {
	file       File
	fd         int32
	from, most int64
	path       []byte // if fd is closed
	foreign    bool   // another process has written to the file
}

// tailsOf returns the tails that the entries describe, oldest first.
func tailsOf(entries []Entry) (all []*tail) {
	open, tails := map[id.HomePID]Entry{}, map[File]*tail{}
	for _, e := range entries {
		switch began, t := open[e.TID], tails[e.File]; {
		case e.Kind == Appends:
			if t == nil {
				t = &tail{file: e.File, fd: e.FD, from: e.Size, most: e.Size}
				tails[e.File], all = t, append(all, t)
			}
			open[e.TID], t.most = e, t.most+e.N
		case e.Kind == Ended && began.Kind == Appends && began.Seq == e.Seq:
			tails[began.File].most -= began.N - max(e.N, 0)
		case t == nil:
		case e.Kind == Closes && len(e.Data) > 0 && t.fd == e.FD:
			t.path = e.Data
		case e.Kind == Foreign:
			t.foreign = true
		}
	}
	return all
}

// locate returns the file's present state, and the call that cuts the tail off.
func (t *tail) locate(p Process) (Descriptor, Step) {
	const truncate = 76
	args := [3]uint64{uint64(t.fd), uint64(t.from)}
	if t.path != nil {
		return p.Find(t.path), Step{truncate, args, t.path, 0}
	}
	return p.Describe(t.fd), Step{Nr: abi.SysFtruncate, Args: args}
}

// cutTails adds the steps that cut the tails of the entries off. It returns the files that keep theirs.
func (u *Undo) cutTails(entries []Entry, p Process) map[File]bool {
	kept := map[File]bool{}
	for _, t := range tailsOf(entries) {
		switch d, cut := t.locate(p); {
		case d.File != t.file && t.path == nil, d.File == t.file && d.Size <= t.from:
		case d.File != t.file, d.Size > t.most, t.foreign:
			kept[t.file], u.Tails = true, append(u.Tails, t.fd)
		default:
			u.Steps = append(u.Steps, cut)
		}
	}
	return kept
}
