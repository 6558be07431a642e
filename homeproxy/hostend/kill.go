package hostend

import (
	"slices"
	"time"

	"mosix/internal/abi"
)

// A signal from thread to thread can interrupt a call whose notification the agent has not received. The kernel
// repeats that call if the handler has SA_RESTART. Otherwise the program would see EINTR, also from a call that never
// waits. So such a signal takes the way of home's signals: its receiver is stopped, and queues it.

// SetAction says that the handler of sig has these flags.
func (m *Machine) SetAction(sig int, flags uint64) {
	if m.restarts &^= abi.SigBit(sig); flags&abi.SARestart != 0 {
		m.restarts |= abi.SigBit(sig)
	}
	if m.oneShots &^= abi.SigBit(sig); flags&abi.SAResetHand != 0 && abi.DefaultStops(sig) {
		m.oneShots |= abi.SigBit(sig)
	}
}

// Kill returns the step of the call c, which sends sig within the process. info returns the siginfo of that
// signal, or false if the call may fail. forward returns the step that lets home send it.
func (m *Machine) Kill(c *Call, to Target, sig int, info func() (abi.Siginfo, bool), forward func() Step) Step {
	bit := abi.SigBit(sig)
	readable := (m.fds&bit != 0 || !m.fdsKnown) && m.IsBlocked(to, sig) // by a signalfd
	if readable && m.fdsKnown {
		return forward()
	} else if readable || to.TID != c.TID && m.delays(to, bit) && !c.thread.needs {
		return Park
	}
	harms := func(t *thread) bool { return to.has(t) && t != c.thread && (m.restarts&bit == 0 || t.partial.isSet()) }
	interrupts := slices.ContainsFunc(m.threads, harms) && m.process.Signals(c.TID).Caught&bit != 0
	showsWrongUID := c.WrongUID && (m.process.Signals(c.TID).Caught&bit != 0 || m.IsBlocked(to, sig))
	if interrupts || showsWrongUID {
		return m.queueOwn(c, to, info)
	}
	m.disturb(to, bit)
	for _, t := range m.threads {
		if to.has(t) { // the kernel chooses a thread of the process, and does not say which
			if t.sent, t.sentAt = t.sent|bit, m.process.Now(); t.call != nil {
				m.watch(t.call)
			}
		}
	}
	return Proceed
}

// queueOwn puts the signal of c into the inbox.
func (m *Machine) queueOwn(c *Call, to Target, info func() (abi.Siginfo, bool)) Step {
	si, ok := info()
	if !ok {
		return ComeHome("a signal that may be refused")
	} else if m.IsInterrupted(c) {
		return Repeat
	}
	s := signal{Target: to, info: si, own: true}
	if to.Process {
		i := slices.IndexFunc(m.threads, func(t *thread) bool { return m.process.Signals(t.tid).Blocked&s.bit() == 0 })
		s.TID = m.threads[max(i, 0)].tid
	}
	if c.sends = true; !merges(m.waiting, &s) {
		m.waiting = append(m.waiting, s)
	}
	return Answer(0)
}

// hasOwn reports whether the inbox has a signal of queueOwn that satisfies is.
func (m *Machine) hasOwn(is func(signal) bool) bool {
	own := func(s signal) bool { return s.own && is(s) }
	return slices.ContainsFunc(m.entering, own) || slices.ContainsFunc(m.waiting, own)
}

// awaitsReceiver reports whether c must not return yet, because a thread could notice that its signal is not
// pending. A thread in a call gets the signal before it runs on.
func (m *Machine) awaitsReceiver(c *Call) bool {
	return c.sends && m.hasOwn(func(s signal) bool { return !s.atHome && m.State(s.TID) == Computing })
}

// wouldOvertake reports whether t has waited in a call while a signal was sent to it. The sender has not waited, so t
// must be interrupted before the host's kernel makes that call. It then stops at the end of the call.
func (m *Machine) wouldOvertake(t *thread) bool {
	waited := t.state == AtHome || t.state == Working || t.state == Parked
	return waited && t.call.Nr != abi.SysExit && m.hasOwn(func(s signal) bool { return !s.atHome && s.TID == t.tid })
}

// isSending reports whether the next agent would lose a signal of queueOwn, or send it again.
func (m *Machine) isSending() bool {
	return m.hasOwn(func(signal) bool { return true }) || slices.ContainsFunc(m.threads, func(t *thread) bool { return t.call != nil && t.call.sends })
}

// recentSignal is how long new calls of a thread are watched after a signal was sent to it. The sender may
// wait that long for a processor, for example under a CPU quota.
const recentSignal = 10 * time.Second

// watch cancels c when a signal of Kill has become pending, which would not interrupt a forwarded call. No event
// tells that. Each pause is a quarter of the time since the signal was sent, up to a second.
func (m *Machine) watch(c *Call) {
	t := c.thread
	if t.sent == 0 || c.watched || time.Duration(m.process.Now()-t.sentAt) > recentSignal {
		return
	}
	var look func()
	look = func() {
		if c.watched = false; c.Seq == 0 {
			return
		}
		if st := m.process.Signals(c.TID); c.HasSignal(st) {
			m.cancel(c)
		} else if c.watched = t.sent&(^st.Blocked|c.Awaits) != 0; c.watched {
			m.process.After(min(max(time.Duration(m.process.Now()-t.sentAt)/4, 50*time.Microsecond), time.Second), look)
		}
	}
	look()
}
