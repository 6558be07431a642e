package agent

import "time"

// fall measures how fast free memory shrinks, so that a growing process can be sent away in time.
type fall struct {
	free uint64
	last [2]float64 // loss of free memory in each of the last two periods, in bytes/s
}

// add records the free memory at the end of a period. expected is true if memory is reserved for an
// incoming process; a decrease then does not count.
func (f *fall) add(free uint64, period time.Duration, expected bool) {
	rate := 0.0
	if period > 0 && !expected && free < f.free {
		rate = float64(f.free-free) / period.Seconds()
	}
	f.free, f.last = free, [2]float64{f.last[1], rate}
}

// rate returns the lower loss rate of the last two periods, in bytes per second. So a single drop
// does not count.
func (f *fall) rate() uint64 { return uint64(min(f.last[0], f.last[1])) }
