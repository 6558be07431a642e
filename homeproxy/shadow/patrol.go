package shadow

import (
	"sync"
	"sync/atomic"
	"time"

	"mosix/internal/kern"
)

// A process that is stopped, continued, traced or signalled runs for a moment, even while it is
// parked. So one goroutine polls the CPU time of all shadows, and only shadows whose time has grown
// are examined. There is no cheaper way to notice that a process was stopped.

// patrolEvery is how often the CPU times are compared. It is a little less than the 100 ms that
// watch promises.
const patrolEvery = 90 * time.Millisecond

var patrol struct {
	mu        sync.Mutex
	shadows   map[*Shadow]time.Duration // CPU time at the last comparison
	allowance                           // of all boosted shadows together
}

// stir has the channels that report that a shadow's process has run.
type stir struct {
	watch    chan struct{} // wakes Shadow.watch
	owner    chan struct{} // returned by Shadow.Stirred
	restless atomic.Bool   // wake Shadow.watch at every tick, even if the process has not run
}

func newStir() stir { return stir{watch: make(chan struct{}, 1), owner: make(chan struct{}, 1)} }

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Stirred returns a channel that receives a value when the process has run or ended. The process
// runs, for example, when a debugger attaches.
func (s *Shadow) Stirred() <-chan struct{} { return s.stir.owner }

// enlist adds s to the shadows whose CPU time is polled, until the caller calls leave.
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

// walk polls the CPU times of shadows until the map is empty.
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
	// Check pidfd first: if the process has already ended, s.end may belong to a later process with
	// the same PID.
	if gone, _ := kern.PidfdWait(s.pidfd, 0); gone || s.end.Wait() == nil {
		return
	}
	for { // s.end.Wait has failed: s is closed, or this kernel needs a blocking wait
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
