package guest

import (
	"errors"
	"sync/atomic"

	"mosix/homeproxy"
	"mosix/homeproxy/files"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
)

// An agent that writes regions of layout 6 keeps owed calls in several logs. If it has crashed, this
// file turns them into a journal.

// Offsets of these logs in a guest's region.
const (
	formerWindow    = stub.WritesOff + 2048
	formerStream    = stub.WritesOff
	formerExtents   = stub.WritesOff + mem.PageSize + 2*formerBuffer
	formerPositions = stub.WritesOff + 1<<20
	formerHandover  = formerPositions + 0x1000
	formerClose     = formerPositions + 0x1100
	formerLocal     = formerPositions + 0x4000

	formerBuffer = 128 << 10 // size of a buffer of the stream; extents have twice as much
)

// formerLogs is the region of a guest.
type formerLogs []byte

func (l formerLogs) word(off, i int) uint64 { return le.Uint64(l[off+8*i:]) }

// errUnfinished says that the guest cannot continue with exact results.
var errUnfinished = errors.New("an agent of an earlier release has crashed in the middle of a call about a file")

// inheritLogsLocked writes the journal from the logs of layout 6, unless there is a journal.
func (g *Guest) inheritLogsLocked() error {
	l := formerLogs(g.Region.B)
	if !files.IsUnused(g.journal()) {
		return nil
	}
	in := files.Inherited{Writer: g.Leader}
	// The guest's own code may still append to the stream, and drop writes to /dev/null.
	atomic.StoreUint32(kern.Word(l, formerWindow), 0)
	window := atomic.AndUint64(kern.Long(l, formerWindow+8), ^uint64(1))
	var last uint64 // the last notification for which a log has changed
	if l.word(formerWindow, 2) == 0 && uint32(window) != 0 {
		last = l.extents(&in)
	} else {
		last = l.stream(&in, int(uint32(window)>>1), g.Region.Base)
	}
	if tid := id.HomePID(l.word(formerClose, 0)); tid != 0 {
		in.Caller, in.Seq, in.Sent = tid, id.Seq(l.word(formerClose, 1)), []files.Owed{{Nr: abi.SysClose, FD: int32(l.word(formerClose, 2))}}
		last = l.word(formerClose, 3)
	}
	for e := range 128 {
		fd := int32(l.word(formerPositions, 8+2*e)) - 1
		if fd < 0 {
			continue
		}
		in.Next = append(in.Next, files.Owed{Nr: abi.SysLseek, FD: fd, Offset: int64(l.word(formerPositions, 9+2*e))})
		for tid, host := range g.threads.numbers { // that agent sends a read home as a pread
			if nr, args, err := blockedIn(g.PID, host); err == nil && g.waitsStill(g.Den.noteSent(tid)) && homeproxy.Concerns(nr, args, fd) {
				return errUnfinished
			}
		}
	}
	for _, notif := range []uint64{last, l.word(formerPositions, 0), l.word(formerHandover, 1)} {
		if g.waitsStill(notif) {
			return errUnfinished
		}
	}
	if l.word(formerLocal, 0) != 0 || !files.Inherit(g.journal(), in) {
		return errUnfinished
	}
	return nil
}

// stream adds the writes of one thread to one descriptor. The window has counted appended bytes in
// the buffer that its third word names. base is the address of the region in the guest.
func (l formerLogs) stream(in *files.Inherited, appended int, base mem.Addr) (notif uint64) {
	const field = 1<<20 - 1
	w := func(i int) uint64 { return l.word(formerStream, i) }
	which, sent, done, next := int(w(0)&1), int(w(0)>>1&field), int(w(0)>>21&field), int(w(0)>>41&field)
	buffer := func(i int) int { return formerStream + mem.PageSize + i*formerBuffer }
	if l.word(formerWindow, 2) == uint64(base)+uint64(buffer(which)) {
		next = max(next, appended)
	}
	if sent+next == 0 || max(sent, next) > formerBuffer || done > sent {
		return 0
	}
	owed := func(data []byte) []files.Owed {
		if len(data) == 0 {
			return nil
		}
		return []files.Owed{{Nr: uint32(w(6)), FD: int32(w(7)), Offset: int64(w(8)), Data: data}} // Offset: the flags of sendto
	}
	in.Caller, in.Writer, in.Seq = id.HomePID(w(5)), id.HomePID(w(5)), id.Seq(w(2-which))
	in.Sent, in.Next = owed(l[buffer(1-which):][done:sent]), owed(l[buffer(which):][:next])
	return w(3)
}

// extents adds the writes to several regular files.
func (l formerLogs) extents(in *files.Inherited) (notif uint64) {
	const table, size, most = 4 * mem.PageSize, 2 * formerBuffer, 512
	w := func(i int) uint64 { return l.word(formerExtents+64+128*int(l.word(formerExtents, 0)&1), i) }
	owed := func(buffer int, from, to uint64) (all []files.Owed) {
		entries, data := formerExtents+mem.PageSize+buffer*table, l[formerExtents+mem.PageSize+2*table+buffer*size:]
		for i, start := 0, uint64(0); i < most && start < to && to <= size; i++ {
			end := to
			if uint32(l.word(entries, 3*i+3)) != 0 {
				end = max(start, min(to, l.word(entries, 3*i+4)))
			}
			if head, skip := l.word(entries, 3*i), max(from, start)-start; end > start+skip {
				all = append(all, files.Owed{Nr: uint32(head), FD: int32(head >> 32), Offset: int64(l.word(entries, 3*i+2) + skip), Data: data[start+skip : end]})
			}
			start = end
		}
		return all
	}
	which := int(w(0) & 1)
	in.Seq, in.Caller, in.Writer = id.Seq(w(4)), id.HomePID(w(5)), id.HomePID(w(6))
	in.Sent, in.Next = owed(1-which, w(2), w(1)), owed(which, 0, w(3))
	return w(7)
}
