package ledger

import (
	"slices"

	"mosix/internal/abi"
	"mosix/internal/id"
)

// A dup2 can be undone if the replaced descriptor has a twin, another descriptor of the same open file.
// Twins and sources do not change until the next copy. So the steps of a takeover can be repeated.

// role is the part that a descriptor has in the Dups entries since the complete copy.
type role uint8

const (
	replaced role = iota + 1
	steady        // a twin or a source
)

func (e Entry) twin() int32   { return int32(e.N) }
func (e Entry) source() int32 { return int32(e.Size) }

func (l *Ledger) addRoles(e Entry) {
	l.roles[e.FD], l.roles[e.twin()], l.roles[e.source()] = replaced, steady, steady
}

// sortDup decides dup2 and dup3. from describes the source.
func (l *Ledger) sortDup(c Call, from Descriptor, p Process) Verdict {
	const closeOnExec = 0x80000
	fd := int32(c.Args[1])
	old := p.Describe(fd)
	stays := func(x int32) bool { return x != fd && l.roles[x] != replaced && l.isQuiet(x) }
	// A close releases locks, and sends writes to a file server.
	plain := func(x int32, d Descriptor) bool {
		return d.Type == Disk && !p.Unlocks(x, d) || d.Type == Empty || d.Type == Terminal || d.Type == Pipe && d.Writes
	}
	if l.roles[fd] == steady || !l.isQuiet(fd) || !stays(c.fd()) || !plain(fd, old) || !plain(c.fd(), from) {
		return Verdict{}
	}
	twins := p.Twins(fd)
	i := slices.IndexFunc(twins, stays)
	if i < 0 {
		return Verdict{}
	}
	e := Entry{Kind: Dups, TID: c.TID, Seq: c.Seq, FD: fd, N: int64(twins[i]), Size: int64(c.fd())}
	if old.Cloexec {
		e.Nr = closeOnExec
	}
	return makes(true, e)
}

// isQuiet reports whether fd is as old as the last cut, and no call is about to change it.
func (l *Ledger) isQuiet(fd int32) bool {
	return !l.since.opened[fd] && !l.isInUse(fd) && !l.isBeingReplaced(fd)
}

// isBeingReplaced reports whether a dup2 onto fd is in progress. A call on fd could reach either file then.
func (l *Ledger) isBeingReplaced(fd int32) bool {
	for _, e := range l.open {
		if e.Kind == Dups && e.FD == fd {
			return true
		}
	}
	return false
}

// undoDups returns the calls that undo the Dups entries. It also returns the entries, with steady
// descriptors in place of replaced ones in those of the kind Moves.
func undoDups(entries []Entry) (steps []Step, renamed []Entry) {
	same, began := map[int32]int32{}, map[id.HomePID]Entry{} // same has a steady descriptor for each replaced one
	for _, e := range entries {
		if _, later := same[e.FD]; e.Kind == Dups && !later {
			same[e.FD] = e.twin()
			steps = append(steps, Step{Nr: abi.SysDup3, Args: [3]uint64{uint64(e.twin()), uint64(e.FD), uint64(e.Nr)}})
		}
	}
	for _, e := range entries {
		switch other, ok := same[e.FD]; {
		case e.Kind == Dups:
			began[e.TID] = e
		case e.Kind == Ended && began[e.TID].Seq == e.Seq && e.N >= 0:
			same[began[e.TID].FD] = began[e.TID].source()
		case ok && e.Kind == Moves:
			e.FD = other
		}
		renamed = append(renamed, e)
	}
	return steps, renamed
}
