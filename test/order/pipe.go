package order

import (
	"slices"
	"time"

	"mosix/homeproxy/homeend"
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
func (h *home) Relays(f ledger.File) bool  { return h.relays[f.Inode] }

func (h *home) Relay(e ledger.Entry) {
	if h.sent[abi.SIGTERM] == 0 && !h.w.calls("abort") && h.y.guest != nil {
		broken(LawNeedless, "calls pass a held write, although no signal has asked the process to end")
	}
	if !h.relays[e.FD] && h.w.now < h.writingSince+homeend.StallTime {
		broken(LawDeadline, "a held write does not wait for its reader")
	}
	h.fuse = 0
	h.relays[e.FD] = true
	h.streams[e.FD] += string(e.Data)
}

// checkStall checks a process whose pipe has been full for longer than homeend.StallTime.
func (h *home) checkStall() {
	if hasHost(h.w) && h.link != nil && len(h.y.host.m.Due()) > 0 && h.w.had[cancelLost]+h.w.had[interruptFails] == 0 && !h.exits && h.w.now > h.cancelledAt+3*time.Second/2 {
		broken(LawEnds, "a cancelled call waits for the outbox")
	}
	waits := func(s *stub) bool { return s.call != nil && s.writesHeldToPipe() }
	if h.ending && h.w.had[homeDies]+h.w.had[stops]+h.w.had[interruptFails] == 0 && h.w.now > max(h.writingSince, h.endingSince)+time.Second && slices.ContainsFunc(h.y.stubs, waits) {
		broken(LawEnds, "a process that was asked to end waits for its reader")
	}
}
