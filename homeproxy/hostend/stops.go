package hostend

import (
	"slices"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
)

// A guest has one tracer at a time. It gets its turn by Process.Stop or Borrow, and then causes these events:
//
//	Interrupted           after PTRACE_INTERRUPT: the thread leaves its call, so that it can stop
//	Stopped               it has stopped
//	TakeSignals, NextSignal, Queued, Continue   it queues the waiting signals
//	Return                all threads run again

// tracer says who may trace the guest.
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

// Held is a thread in a ptrace stop.
type Held struct {
	TID     id.HomePID
	Regs    *abi.Regs
	Mask    uint64
	Stashed bool // the stop has dequeued a signal, which the thread gets when it runs
	Local   bool // the host's kernel may have begun its call
	Unseen  bool // the machine would not notice the end of that call
}

// handles reports whether h runs a handler before it repeats its call.
func (m *Machine) handles(h Held) bool { return h.Stashed || m.process.Signals(h.TID).admits(h.Mask) }

func (m *Machine) stop(t *thread) {
	var c *Call
	if m.turns++; t.state == Answered {
		c, t.stand = t.call, stand{} // the stop may end the call
	}
	m.holder, t.turn = taken, m.turns
	m.process.Stop(t.tid, c)
}

// Queue adds n to the number of those who wait for Borrow.
func (m *Machine) Queue(n int) {
	m.borrowers += n
	m.attend()
}

// Borrow takes the right to trace the guest, and reports whether it was free.
func (m *Machine) Borrow() bool {
	if m.holder != free || !m.running {
		return false
	}
	m.holder = taken
	return true
}

// Interrupted says that a thread was sent PTRACE_INTERRUPT.
func (m *Machine) Interrupted(tid id.HomePID) {
	m.events.Note("interrupt", tid, 0, 0)
	m.of(tid).stopping = true
	m.attend()
}

// Stopped says that a thread has stopped. If that has interrupted a call before its notification, the kernel
// has set ERESTARTSYS, which becomes EINTR if a handler without SA_RESTART runs. Stopped corrects that. If the
// thread had begun to wait in an earlier attempt, the call keeps the restart code of that attempt.
func (m *Machine) Stopped(h Held) {
	t, r := m.of(h.TID), h.Regs
	m.events.Note("stopped", h.TID, 0, 0)
	if t.stopping = false; r.OrigRAX == abi.NoCall || int64(r.RAX) != -abi.ERestartSys || h.Local {
		return
	}
	r.RAX = code(abi.ERestartNoInt)
	if was := t.waited; was.ret != 0 && (uint64(was.nr) == r.OrigRAX || r.OrigRAX == abi.SysRestartSyscall) {
		r.RAX = uint64(was.ret)
	}
}

// Continue says that the held threads have queued the signals that they can, and are about to run.
func (m *Machine) Continue(held []Held) {
	for _, h := range held {
		if len(m.entering) == 0 {
			m.unsettle(h)
		}
	}
}

// Return gives the right to trace back. ok is false if a thread could not be stopped.
func (m *Machine) Return(ok bool) {
	if ok && m.holder != failing {
		m.rest = 0
	} else if !m.resting { // a debugger may have the thread, or home may be out of reach
		m.resting, m.rest = true, min(2*m.rest+time.Millisecond, 100*time.Millisecond)
		m.process.After(m.rest, func() {
			m.resting = false
			m.attend()
		})
	}
	for _, t := range m.threads {
		if t.stopping = false; m.queued && t.state == AtHome && t.call.HasSignal(m.process.Signals(t.tid)) {
			m.cancel(t.call)
		}
	}
	m.holder, m.queued, m.waiting, m.entering = free, false, slices.Concat(m.entering, m.waiting), nil
	m.dropOrphans()
	m.attend()
}
