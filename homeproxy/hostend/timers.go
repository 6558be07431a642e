package hostend

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
)

// timers holds back the signals of POSIX timers. A timer has at most one queued signal. If it expires again,
// the kernel only raises a count (timer_getoverrun). Timers run at home, where the shadow takes each signal at
// once. So the next signal can arrive while the previous one is pending in the guest, and then waits here.
// Otherwise a program that is slower than its timer would do nothing but handle more and more signals.
type timers struct {
	queued  map[timerKey]id.HomePID // for which thread the last signal of a timer may still be pending; 0: the process
	waiting []signal                // at most one for each timer
	looks   int                     // calls of lookAtTimers since a signal was released, plus 1; 0: none is due
	latest  map[int]timerCount      // by timer ID
}

// timerCount is the latest signal of a timer that the guest has got, and the overrun count of the one before.
type timerCount struct {
	signal
	before int32
}

type timerKey struct{ sig, id int }

// timerLook is how often the machine looks whether the last signal of a timer is still pending, while the next
// one waits. After mostLooks the process goes home.
const timerLook, mostLooks = 10 * time.Millisecond, 4

func timerKeyOf(s *signal) timerKey { return timerKey{s.info.Signo(), s.info.TimerID()} }

// defersTimer lets s wait if the last signal of its timer may still be pending, and reports that.
func (m *Machine) defersTimer(s *signal) bool {
	t := &m.timers
	if merges(m.waiting, s) || merges(t.waiting, s) {
		return true
	} else if !m.timerComes(s) {
		return false
	}
	if t.waiting = append(t.waiting, *s); t.looks == 0 {
		t.looks = 1
		m.process.After(timerLook, m.lookAtTimers)
	}
	return true
}

// timerComes is like timerPends, but also counts a signal that is not queued yet.
func (m *Machine) timerComes(s *signal) bool {
	same := func(o signal) bool { return o.info.Code() == abi.SITimer && timerKeyOf(&o) == timerKeyOf(s) }
	return slices.ContainsFunc(m.entering, same) || slices.ContainsFunc(m.waiting, same) || m.timerPends(s)
}

// timerPends reports whether an earlier signal of the timer of s may be pending. The kernel shows which
// signals are pending, but not from which timers.
func (m *Machine) timerPends(s *signal) bool {
	k := timerKeyOf(s)
	tid, pends := m.timers.queued[k]
	if pends && (tid != 0 && m.byTID[tid] == nil || m.process.Signals(cmp.Or(tid, m.leader)).Pending&s.bit() == 0) {
		maps.DeleteFunc(m.timers.queued, func(x timerKey, in id.HomePID) bool {
			return x.sig == k.sig && in == tid && len(m.entering) == 0 || in != 0 && m.byTID[in] == nil // the tracer may be queuing it
		})
		return false
	}
	return pends
}

// entered notes that s was queued in the guest, if it is the signal of a timer.
func (t *timers) entered(s *signal) {
	if s.info.Code() == abi.SITimer {
		was := t.latest[s.info.TimerID()]
		if t.queued[timerKeyOf(s)], t.latest[s.info.TimerID()] = 0, (timerCount{*s, was.info.Overruns()}); !s.Process {
			t.queued[timerKeyOf(s)] = s.TID
		}
	}
}

func (m *Machine) lookAtTimers() {
	t := &m.timers
	m.releaseTimers()
	// The count in a pending signal cannot be raised here. At home the kernel does that.
	if t.looks++; t.looks > mostLooks && slices.ContainsFunc(t.waiting, func(s signal) bool { return m.IsBlocked(s.Target, s.info.Signo()) }) {
		m.GoHome("a timer overruns while its signal is blocked")
	}
	if m.attend(); len(t.waiting) == 0 {
		t.looks = 0
	} else {
		m.process.After(timerLook, m.lookAtTimers)
	}
}

// releaseTimers moves a timer's signal to the inbox once the guest has taken the previous one.
func (m *Machine) releaseTimers() {
	m.timers.waiting = slices.DeleteFunc(m.timers.waiting, func(s signal) bool {
		pends := m.timerComes(&s)
		if !pends && !m.isOrphan(&s) {
			m.waiting, m.timers.looks = append(m.waiting, s), 1
		}
		return !pends
	})
}

// Taken is called with a signal that rt_sigtimedwait returns. If a timer has sent it, Taken adds the expiries
// that have waited behind it to its overruns.
func (m *Machine) Taken(si *abi.Siginfo) {
	if t := &m.timers; si.Code() == abi.SITimer {
		t.waiting = slices.DeleteFunc(t.waiting, func(s signal) bool { return s.info.TimerID() == si.TimerID() && si.Merges(&s.info) })
		t.latest[si.TimerID()] = timerCount{signal{info: *si}, si.Overruns()}
	}
}

// Overruns corrects home's result of timer_getoverrun: the shadow is ahead of the guest, unless a signalfd
// reads the signals there.
func (m *Machine) Overruns(timer int, atHome int64) int64 {
	switch n, ok := m.timers.latest[timer]; {
	case !ok || m.fds&n.bit() != 0:
		return atHome
	case m.timerPends(&n.signal):
		return int64(n.before)
	default:
		return int64(n.info.Overruns())
	}
}

// TimerSet says that a call has reset the overrun count of a timer. If it stops the timer, its waiting signal
// is dropped: the kernel would only have counted it.
func (m *Machine) TimerSet(timer int, stops bool) {
	delete(m.timers.latest, timer)
	m.timers.waiting = slices.DeleteFunc(m.timers.waiting, func(s signal) bool { return stops && s.info.TimerID() == timer })
}
