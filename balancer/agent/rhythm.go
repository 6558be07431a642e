package agent

import "time"

// rhythm remembers calls that are seconds apart. A moving average forgets them in between, but
// each can force a copy of all memory. Its times are CPU times of the process.
type rhythm struct {
	last time.Duration // of the last look that has found such a call; 0: none has
	gap  time.Duration // between that look and the one before it with a call, or the start of the process
}

// note records a look at the CPU time cpu. called says that there was a call since the last look.
func (r *rhythm) note(called bool, cpu time.Duration) {
	if called {
		r.last, r.gap = cpu, cpu-r.last
	}
}

// rate returns the calls per second of CPU time. The calls between two looks count as one.
func (r rhythm) rate(cpu time.Duration) float64 {
	if r.last == 0 {
		return 0
	}
	return 1 / max(r.gap, cpu-r.last, time.Millisecond).Seconds()
}
