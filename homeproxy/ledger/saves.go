package ledger

import (
	"slices"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
)

// A save is a truncation to 0 bytes, the writes behind it, and usually a close. All of them are held, so
// other processes see the old content until they see the new one. An open with O_TRUNC becomes an open
// without that flag, and a held ftruncate. That open can be undone, unless a watcher has seen it.

// save is the last held truncation of a file to 0 bytes.
type save struct {
	Entry
	written bool // a held call behind it gives the file a content
}

// Empties reports whether e is a held truncation to 0 bytes. Its Size is the time of its answer, in ns since 1970.
func (e Entry) Empties() bool { return e.Kind == Held && e.Nr == abi.SysFtruncate && e.N == 0 }

// IsOutput reports whether e is a held write or truncation.
func (e Entry) IsOutput() bool {
	return e.Kind == Held && (e.Nr == abi.SysWrite || e.Nr == abi.SysPwrite64 || e.Nr == abi.SysFtruncate)
}

// LacksTruncation reports whether e is an open that home makes without its O_TRUNC.
func (e Entry) LacksTruncation() bool { return (e.Kind == Opens || e.Kind == Acts) && e.N == 1 }

// noteSave updates o.saves for the new held call e.
func (o *Outbox) noteSave(e Entry) {
	if e.Empties() {
		o.saves[e.File] = &save{Entry: e}
	} else if e.IsOutput() && o.saves[e.File] != nil {
		o.saves[e.File].written = true
	}
}

// sortTruncatingOpen decides an open with O_TRUNC of the probed file d.
func sortTruncatingOpen(c Call, d Descriptor) Verdict {
	defers := d.Type == Disk && homeproxy.OpensToWrite(c.Nr, c.Args)
	e := c.entry(Opens)
	if defers {
		e.N = 1
	}
	v := makes(!d.Watched && (defers || d.Type == Empty), e)
	v.Defers = defers
	return v
}

// keptTruncations returns the calls that complete the opens whose results a takeover keeps.
func (l *Ledger) keptTruncations() (steps []Step) {
	for _, e := range l.held {
		opens := func(x Entry) bool { return x.Kind == Acts && x.LacksTruncation() && x.TID == e.TID && x.Seq == e.Seq }
		if e.Empties() && slices.ContainsFunc(l.entries, opens) {
			steps = append(steps, Step{Nr: abi.SysFtruncate, Args: [3]uint64{uint64(e.FD)}})
		}
	}
	return steps
}

// Truncation returns the held call that completes the open began, which has returned fd. It must be
// added before the Ended entry of that open.
func (l *Ledger) Truncation(began Entry, fd int32, p Process) Verdict {
	c := Call{TID: began.TID, Seq: began.Seq, Request: homeproxy.Request{Nr: abi.SysFtruncate, Args: [6]uint64{uint64(fd)}}}
	return l.holdTruncation(c, p.Describe(fd), p)
}

// OwesTruncation reports whether an open that lacks its truncation is in progress.
func (l *Ledger) OwesTruncation() bool {
	for _, e := range l.open {
		if e.LacksTruncation() {
			return true
		}
	}
	return false
}

// sortSize decides ftruncate.
func (l *Ledger) sortSize(c Call, d Descriptor, p Process) Verdict {
	size := c.Args[1]
	switch {
	case d.Type != Disk:
		return Verdict{}
	case d.Unlinked: // nothing changes but the times of a file that only the process can see
		return makes(!l.HoldsFor(d.File) && int64(size) == d.Size && p.Alone(c.fd()))
	case size > largestOffset, l.Full(), !d.Writes, p.RoomAtEnd(c.fd(), d) == 0, !p.MayTruncate(c.fd()):
		return Verdict{}
	}
	return l.holdTruncation(c, d, p)
}

func (l *Ledger) holdTruncation(c Call, d Descriptor, p Process) Verdict {
	const fileClock = 5 // CLOCK_REALTIME_COARSE
	v := l.hold(c, d, nil, int64(c.Args[1]))
	v.Ret = 0
	v.Discards = d.Size > 0
	for i := range v.Entries {
		v.Entries[i].Size = p.Now(fileClock)
	}
	return v
}

// sortLookBehind decides a call that reads the state of a file with held calls. C and Python call fstat and
// isatty before their first write. A copy for these calls would show the truncation alone.
func (l *Ledger) sortLookBehind(c Call, d Descriptor) Verdict {
	if d.Type != Disk || !d.Writes {
		return makes(d.Type == Terminal)
	}
	_, stats := homeproxy.StatBuffer(c.Nr, c.Args)
	return makes(homeproxy.IgnoresContent(c.Request) || stats && l.OnlyEmpties(d.File) && l.saves[d.File].FD == c.fd())
}

// OnlyEmpties reports whether the held calls leave the file f empty.
func (o *Outbox) OnlyEmpties(f File) bool { return o.saves[f] != nil && !o.saves[f].written }

// EmptiedAt returns the time of the held truncation that a call of thread tid must see on fd, or 0.
func (l *Ledger) EmptiedAt(tid id.HomePID, fd int32) int64 {
	if l.open[tid].Kind == Acts { // an effect comes before all held calls
		return 0
	}
	for _, s := range l.saves {
		if s.FD == fd {
			return s.Size
		}
	}
	return 0
}

// looksUnfinished reports whether other processes can see that the file d lacks its held writes. They cannot
// if the outbox has all that was done through fd, and that replaces the content or appends to it.
func (l *Ledger) looksUnfinished(fd int32, d Descriptor) bool {
	whole := l.since.opened[fd] && (d.Appending || l.saves[d.File] != nil)
	return d.Writes && !d.Unlinked && l.HoldsFor(d.File) && !whole
}

// SaveState says how much of a save the complete copy has.
type SaveState uint8

// The states.
const (
	SaveEnded SaveState = iota // all of it
	SaveOpen                   // all calls so far, but no close
	SaveSplit                  // further writes wait for the next copy
)

// StateOfSave returns the state of the save that begins with the oldest held call.
func (o *Outbox) StateOfSave() SaveState {
	for _, e := range o.held[1:] {
		switch {
		case e.File != o.held[0].File:
		case e.Nr == abi.SysClose, e.Empties():
			return SaveEnded
		case e.IsOutput() && e.At >= o.due:
			return SaveSplit
		}
	}
	return SaveOpen
}
