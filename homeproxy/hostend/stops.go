package hostend

import (
	"cmp"
	"slices"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
)

// A guest has one tracer at a time. It gets its turn by Process.Stop or Borrow, and then causes these events:
//
//	Interrupted           after PTRACE_INTERRUPT: the thread leaves its call, so that it can stop
//	Stopped               it has stopped
//	TakeSignals, NextSignal, Queued, EndSignals   it queues the waiting signals
//	Return                all threads run again

// tracer is the state of the right to trace the guest.
type tracer struct {
	holder    holder
	borrowers int // they wait for Borrow, and go before the machine's own stops
	turns     uint64
	resting   bool          // the last stop has failed, so the next one waits
	rest      time.Duration // for so long
}

type holder uint8

const (
	free holder = iota
	taken
	failing // the holder could not do all its work
)

// stage says how far the stop of a thread has come.
type stage uint8

const (
	unstopped   stage = iota
	chosen            // it begins no call at home, which the stop could cut short
	interrupted       // it was sent PTRACE_INTERRUPT
	needed            // and has got a result that is right only after the stop
)

// Held is a thread in a ptrace stop.
type Held struct {
	TID     id.HomePID
	Regs    *abi.Regs
	Mask    *uint64
	Stashed bool // the stop has dequeued a signal, which the thread gets when it runs
	Local   bool // the host's kernel may have begun its call
	Unseen  bool // the machine would not notice the end of that call
}

// handles reports whether h runs a handler before it repeats its call.
func (m *Machine) handles(h Held) bool { return h.Stashed || m.process.Signals(h.TID).admits(*h.Mask) }

func (m *Machine) stop(t *thread) {
	var c *Call
	if m.turns++; t.state == Answered {
		c, t.stand = t.call, stand{} // the stop may end the call
	}
	m.holder, t.turn, t.stop = taken, m.turns, chosen
	m.process.Stop(t.tid, c)
}

// Borrow takes the right to trace the guest. await lets other events happen until free returns true. If it gives
// up, it returns false, and so does Borrow.
func (m *Machine) Borrow(await func(free func() bool) bool) bool {
	isFree := func() bool { return m.holder == free && m.running }
	m.borrowers++
	ok := isFree() || await(isFree)
	m.borrowers--
	if ok {
		m.holder = taken
	}
	m.attend()
	return ok
}

// Choose reports whether a thread is Computing. It then begins no call at home until it has stopped.
func (m *Machine) Choose(tid id.HomePID) bool {
	t, ok := m.byTID[tid]
	if !ok {
		return false
	}
	if t.state == Computing {
		t.stop = chosen
	}
	return t.state == Computing
}

// Interrupted says that a thread was sent PTRACE_INTERRUPT.
func (m *Machine) Interrupted(tid id.HomePID) {
	m.events.Note("interrupt", tid, 0, 0)
	if t, ok := m.byTID[tid]; ok {
		t.stop = interrupted
	}
	m.attend()
}

// Stopped says that a thread has stopped. If that has interrupted a call before its notification, the kernel
// has set ERESTARTSYS, which becomes EINTR if a handler without SA_RESTART runs. Stopped corrects that. If the
// thread had begun to wait in an earlier attempt, the call keeps the restart code of that attempt.
func (m *Machine) Stopped(h Held) {
	m.events.Note("stopped", h.TID, 0, 0)
	t, ok := m.byTID[h.TID]
	if !ok {
		return
	}
	r := h.Regs
	m.settle(h)
	if t.stop = unstopped; r.OrigRAX == abi.NoCall || int64(r.RAX) != -abi.ERestartSys || h.Local {
		return
	}
	r.RAX = uint64(cmp.Or(t.waited.codeFor(uint32(r.OrigRAX)), -abi.ERestartNoInt))
}

// EndSignals says that the held threads have queued the signals that they can, and are about to run.
func (m *Machine) EndSignals(held []Held) {
	for _, h := range held {
		m.unsettle(h)
	}
	if !m.IsFreezing() {
		m.checkTrack()
	}
}

// Return gives the right to trace back. ok is false if a thread could not be stopped.
func (m *Machine) Return(ok bool) {
	if m.checkTrack(); ok && m.holder != failing {
		m.rest = 0
	} else if !m.resting { // a debugger may have the thread
		m.resting, m.rest = true, min(2*m.rest+time.Millisecond, 100*time.Millisecond)
		m.process.After(m.rest, func() {
			m.resting = false
			m.attend()
		})
	}
	for _, t := range m.threads {
		if t.stop = unstopped; m.queued && t.state == AtHome && t.call.HasSignal(m.process.Signals(t.tid)) {
			m.cancel(t.call)
		}
	}
	m.holder, m.queued, m.waiting, m.entering = free, false, slices.Concat(m.entering, m.waiting), nil
	m.dropOrphans()
	m.confirmSignals()
	m.Wake()
}
