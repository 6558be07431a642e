package ledger

import (
	"encoding/binary"
	"slices"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
)

// Threads wake each other through an eventfd. If no other process has it, a takeover can restore its count. An
// epoll instance without edges has no state of its own: a wait for it consumes nothing, like poll.

// sortCount decides a read or write of an eventfd. The kernel may be the writer of one that the process only reads.
func (l *Ledger) sortCount(c Call, d Descriptor, p Process) Verdict {
	if c.Nr == abi.SysWrite {
		l.wakes[c.fd()] = true
	}
	return makes(l.wakes[c.fd()] && d.Nonblocking && l.isPrivate(c.fd(), p), l.firstUse(Counts, c.fd(), d.Size)...)
}

// sortEvents decides epoll_wait. Unless the process wakes itself, its next read needs a copy anyway.
func (l *Ledger) sortEvents(c Call, p Process) Verdict {
	if int32(c.Args[3]) == 0 && p.Idle(c.fd(), true) {
		return Verdict{Action: Answer}
	} else if len(l.wakes) == 0 || !l.isPrivate(c.fd(), p) {
		return Verdict{}
	}
	return Verdict{Action: Sleep, Entries: l.firstUse(Polls, c.fd(), 0)}
}

// takesAlert reports whether the wait c may consume the alert of a file in /proc or /sys. No takeover can undo that.
func takesAlert(c Call, p Process) bool {
	return slices.ContainsFunc(homeproxy.AlertFDs(c.Request), func(fd int32) bool { return p.Describe(fd).Generated })
}

func (l *Ledger) firstUse(k Kind, fd int32, count int64) []Entry {
	if slices.Contains(l.since.events, fd) {
		return nil
	}
	return []Entry{{Kind: k, FD: fd, N: count}}
}

// isPrivate is Process.Private, unless an effect in progress may change that answer or use fd.
func (l *Ledger) isPrivate(fd int32, p Process) bool {
	return !l.isActing(func(r homeproxy.Request) bool { return changesEvents(r, fd) }) && p.Private(fd)
}

// changesEvents reports whether the effect r must not overlap private calls on the eventfd or epoll descriptor fd.
func changesEvents(r homeproxy.Request, fd int32) bool {
	if r.Nr == abi.SysEpollCtl {
		return homeproxy.MayAddEdges(r)
	}
	return mayUse(r, fd)
}

// Repeats reports whether a takeover must repeat the call of thread tid, although it has returned ret. That is
// so for a wait that may have seen a count which the takeover undoes.
func (l *Ledger) Repeats(tid id.HomePID, ret int64) bool {
	if !l.counted || ret < 0 {
		return false
	}
	r, err := homeproxy.ParseRequest(l.open[tid].Data)
	reach := homeproxy.ReachOf(r)
	return err == nil && (reach == homeproxy.ReachesWait || reach == homeproxy.ReachesEvents || r.Nr == abi.SysEpollPwait2)
}

// undoCounts returns the calls that empty each eventfd, and then give it its count. The oldest one comes last.
func undoCounts(entries []Entry) (steps []Step) {
	for _, e := range slices.Backward(entries) {
		if e.Kind == Counts {
			args, count := [3]uint64{uint64(e.FD), 0, 8}, binary.LittleEndian.AppendUint64(nil, uint64(e.N))
			steps = append(steps, Step{abi.SysRead, args, count, 1}, Step{abi.SysWrite, args, count, 1})
		}
	}
	return steps
}
