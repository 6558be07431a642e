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

// patrol returns the channel on which walk receives new shadows.
var patrol = sync.OnceValue(func() chan<- *Shadow {
	recruits := make(chan *Shadow)
	go walk(recruits)
	return recruits
})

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

// walk polls the CPU time of each shadow from recruits until it is closed. It sleeps while there is none.
func walk(recruits <-chan *Shadow) {
	shadows := map[*Shadow]time.Duration{} // CPU time at the last comparison
	for tick := time.NewTicker(patrolEvery); ; {
		if len(shadows) == 0 {
			shadows[<-recruits] = -1
			tick.Reset(patrolEvery)
		} else {
			select {
			case s := <-recruits:
				shadows[s] = -1
				continue
			case <-tick.C:
			}
		}
		for s, last := range shadows {
			select {
			case <-s.done:
				delete(shadows, s)
				continue
			default:
			}
			used, err := kern.UsedTime(s.PID)
			if err != nil || used != last || s.stir.restless.Load() {
				poke(s.stir.watch)
			}
			if used != last {
				poke(s.stir.owner)
			}
			shadows[s] = used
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
