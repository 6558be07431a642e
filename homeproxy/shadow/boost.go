package shadow

import (
	"runtime"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/internal/boost"
	"mosix/internal/kern"
)

// On a busy machine, a thread of a shadow waits for a processor before it makes a call. It competes
// with the other processes of its user, and shares their CPU quota. So its priority is boosted
// while the guest sends calls.

const (
	boostIdle = 2 * time.Second // time from a thread's last call to the end of its boost
	// One boosted shadow may use shadowShare of a processor. All boosted shadows together may use
	// nodeShare of all processors. More would slow down the ordinary processes of the machine.
	shadowShare, nodeShare = 0.25, 0.25
	// allowanceMost is the maximum CPU time that an allowance can accumulate.
	allowanceMost = 100 * time.Millisecond
)

// allowance is the CPU time that boosted threads may use. It grows by a share of each second.
type allowance struct {
	empty atomic.Int64 // when it was or will be zero, in ns since started
}

var (
	started       = time.Now().Add(-time.Minute) // a new allowance is full
	nodeAllowance allowance                      // of all boosted shadows together
)

// spend subtracts used from the allowance, and reports whether any CPU time is left.
func (a *allowance) spend(used time.Duration, now time.Time, share float64) bool {
	for at := int64(now.Sub(started)); ; {
		was := a.empty.Load()
		empty := max(was, at-int64(float64(allowanceMost)/share)) + int64(float64(used)/share)
		if a.empty.CompareAndSwap(was, empty) {
			return empty < at
		}
	}
}

// boostLocked boosts the thread of a slot, which is about to make a call.
func (s *Shadow) boostLocked(sl *slot) {
	// A boost would change the result of sched_rr_get_interval. The others may compute for seconds.
	const sendfile, schedRRGetInterval, splice, fallocate, copyFileRange = 40, 148, 275, 285, 326
	sl.called = sl.job.started
	switch nr := sl.job.Nr; {
	case sl.job.started.IsZero(), // the agent frees memory
		nr == schedRRGetInterval, nr == sendfile, nr == splice, nr == fallocate, nr == copyFileRange:
		sl.unboost()
	case s.limitsRealTimeLocked():
	case sl.boost.Renew():
	case !s.overspent && !s.closed && !s.ended:
		sl.boost = boost.Start(int(sl.tid))
	}
}

// rtTime says whether RLIMIT_RTTIME forbids boosts.
type rtTime struct {
	limited bool
	read    time.Time
	set     bool // the process has set the limit itself, or is about to
}

// limitsRealTimeLocked reports whether the process has RLIMIT_RTTIME set, and then ends its boosts.
// Another process can set the limit at any time, so it is read again after a millisecond.
func (s *Shadow) limitsRealTimeLocked() bool {
	l := &s.rtTime
	if l.set || time.Since(l.read) > time.Millisecond {
		if l.limited, l.read = l.set || !boost.Harmless(s.PID), time.Now(); l.limited {
			for _, sl := range s.slots {
				sl.unboost()
			}
		}
	}
	return l.limited
}

// endBoostsForLocked ends all boosts for good before a call that sets RLIMIT_RTTIME.
func (s *Shadow) endBoostsForLocked(req homeproxy.Request) {
	if what, _ := newLimit(req); what == kern.LimitRTTime {
		s.rtTime.set = true
		s.limitsRealTimeLocked()
	}
}

func (sl *slot) unboost() {
	sl.boost.End()
	sl.boost = nil
}

// checkBoostsLocked ends the boosts of threads that make no calls. It ends all boosts of a shadow
// that uses too much CPU time. again says that the check must be repeated soon, even if the process
// does not run.
func (s *Shadow) checkBoostsLocked(now time.Time) (again bool) {
	total, err := kern.UsedTime(s.PID)
	if err != nil {
		return false // the process has ended
	}
	s.limitsRealTimeLocked()
	used := time.Duration(0)
	for _, sl := range s.slots {
		if sl.boost != nil && s.cpu != 0 {
			used = total - s.cpu
		}
	}
	s.cpu = total
	own := s.allowance.spend(used, now, shadowShare)
	s.overspent = !nodeAllowance.spend(used, now, nodeShare*float64(runtime.NumCPU())) || !own
	for _, sl := range s.slots {
		if s.overspent || s.machine.IsIdle(sl.tid) && now.Sub(sl.called) > boostIdle {
			sl.unboost()
		}
		// A thread in a call needs no polling: its return uses CPU time, which triggers a check.
		again = again || sl.boost != nil && s.machine.IsIdle(sl.tid)
	}
	return again || s.overspent
}
