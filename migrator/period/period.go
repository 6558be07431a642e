// Package period decides when a protected guest is copied, unless a call forces a copy. Hosts follow Schedule, and
// the balancer predicts them with Steady. Its one invariant: the price of copies never delays a wanted one
// beyond 5 s, unless the link is too slow.
package period

import "time"

const (
	// usualPeriod is the shortest period of copies for which nothing waits.
	usualPeriod = time.Minute
	// longestBudget keeps an absurd measurement from ending all copies.
	longestBudget = time.Hour
	// longestWait is how long it takes until a wanted copy is at home. A short sleep of the program can
	// delay it by another second.
	longestWait = 4 * time.Second
	// crowdedWait is how long it takes until a wanted copy begins, if the link is too slow.
	crowdedWait = 30 * time.Second

	timeShare = 0.03 // of the guest's CPU time that its copies may cost
	linkShare = 0.5  // of home's link that the copies of all its guests may take
)

// Price returns the CPU time that both agents need for a copy with so many bytes of memory.
func Price(bytes uint64) time.Duration {
	const fixed, perByte = 2500 * time.Microsecond, 5 * time.Nanosecond
	return fixed + time.Duration(bytes)*perByte
}

// Steady returns the time between the copies of a guest that has a whole processor. Each copy has so many bytes.
// bandwidth is the guest's part of home's link, in bytes per second.
func Steady(bytes uint64, bandwidth float64) time.Duration {
	forTime := spread(Price(bytes).Seconds(), timeShare)
	forLink := spread(float64(bytes)/max(bandwidth, 1), linkShare)
	return max(forTime, forLink, usualPeriod)
}

// spread returns the time of which so many seconds are the given share.
func spread(seconds, share float64) time.Duration {
	return time.Duration(min(seconds/share, longestBudget.Seconds()) * float64(time.Second))
}
