package order

import (
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
)

// pipe is the state of the pipes to which the process writes. Another writer can take their room after home has
// answered a write.
type pipe struct {
	crowded     bool // only room bytes fit, until the reader reads
	room        int
	fixed       bool // the agent may not enlarge it
	nonblocking bool
}

func (p *pipe) fill(room int) { p.crowded, p.room = true, room }
func (p *pipe) drain()        { p.crowded = false }

// blocks reports whether a held write waits.
func (p *pipe) blocks() bool { return p.crowded && p.room == 0 && !p.nonblocking }

// admit returns how many of the n bytes of a held write fit, and takes that room.
func (p *pipe) admit(n int) int {
	if p.crowded {
		n = min(n, p.room)
		p.room -= n
	}
	return n
}

// writesHeldToPipe reports whether the thread makes a held write to a pipe that has a reader.
func (s *stub) writesHeldToPipe() bool {
	return s.own && s.call.Nr == abi.SysWrite && kindOf(s.call.Args[0]) == fdPipe && !s.y.w.things.broken
}

func (h *home) Enlarge(ledger.Entry) bool {
	if !h.pipe.fixed {
		h.pipe.drain()
	}
	return !h.pipe.crowded
}

// CanRelay excludes an agent that is about to die: docs/limits.md lists that fault.
func (h *home) CanRelay(ledger.Entry) bool { return h.w.had[homeDies] == 0 }
func (*home) Relays(ledger.File) bool      { return false }

func (h *home) Relay(e ledger.Entry) {
	h.fuse = 0
	h.streams[e.FD] += string(e.Data)
}
