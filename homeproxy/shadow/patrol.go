package shadow

import (
	"sync"
	"sync/atomic"
	"time"

	"mosix/internal/kern"
)

// A process that is stopped, continued, traced or signalled runs for a moment, also while it is
// parked. So one goroutine compares the CPU time of all shadows, and only those that have run are
// looked at. Nothing cheaper tells that a process was stopped.

// patrolEvery is how often the CPU times are compared. It is a little less than the 100 ms that
// watch promises.
const patrolEvery = 90 * time.Millisecond

var patrol struct {
	mu      sync.Mutex
	shadows map[*Shadow]time.Duration // CPU time at the last comparison
}

// stir wakes the goroutines that look after a shadow.
type stir struct {
	watch    chan struct{} // for Shadow.watch
	owner    chan struct{} // for the user of the Shadow
	restless atomic.Bool   // watch must look at it each time
}

func newStir() stir { return stir{watch: make(chan struct{}, 1), owner: make(chan struct{}, 1)} }

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Stirred gets a value when the process has run, for example because a debugger has attached, and
// when it has ended.
func (s *Shadow) Stirred() <-chan struct{} { return s.stir.owner }

// enlist has s woken when its process has run, until the caller calls leave.
func (s *Shadow) enlist() (leave func()) {
	patrol.mu.Lock()
	defer patrol.mu.Unlock()
	if len(patrol.shadows) == 0 {
		patrol.shadows = map[*Shadow]time.Duration{}
		go walk(patrol.shadows)
	}
	patrol.shadows[s] = -1
	return func() {
		patrol.mu.Lock()
		defer patrol.mu.Unlock()
		delete(patrol.shadows, s)
	}
}

// walk compares the CPU times of shadows until there are none.
func walk(shadows map[*Shadow]time.Duration) {
	for tick := time.NewTicker(patrolEvery); ; <-tick.C {
		patrol.mu.Lock()
		for s, last := range shadows {
			used, err := kern.UsedTime(s.PID)
			if err == nil && used == last && !s.stir.restless.Load() {
				continue
			}
			poke(s.stir.watch)
			if used != last {
				poke(s.stir.owner)
			}
			shadows[s] = used
		}
		done := len(shadows) == 0
		patrol.mu.Unlock()
		if done {
			tick.Stop()
			return
		}
	}
}

// awaitEnd returns when the process has ended, or after Close.
func (s *Shadow) awaitEnd() {
	// If it has ended by now, s.end may belong to a later process with the same PID.
	if gone, _ := kern.PidfdWait(s.pidfd, 0); gone || s.end.Wait() == nil {
		return
	}
	for { // after Close, or if this kernel needs a thread for such a wait
		select {
		case <-s.done:
			return
		default:
		}
		if gone, err := kern.PidfdWait(s.pidfd, patrolEvery); gone || err != nil {
			return
		}
	}
}
