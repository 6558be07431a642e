// Package period decides when a protected guest is copied, unless a call forces a copy. Hosts follow Schedule, and
// the balancer predicts them with Steady. Its one invariant: the price of copies never delays a Reader beyond 5 s.
package period

import "time"

// Waiter says what waits at home for the next copy.
type Waiter uint8

// The waiters, from the most patient one.
const (
	Nothing Waiter = iota // the copy only shortens what a takeover repeats
	Unread                // output for files that no process reads or watches
	Reader                // any other output, or a signal
)

const (
	// usualPeriod is the shortest period of copies for which nothing waits.
	usualPeriod = time.Minute
	// longestBudget keeps an absurd measurement from ending all copies.
	longestBudget = time.Hour
	// readerHold is how long a Reader waits until its copy is at home. A short sleep of the program can
	// delay it by another second.
	readerHold = 4 * time.Second
	// crowdedHold is how long a Reader waits for its copy to begin if the link is too slow.
	crowdedHold = 30 * time.Second
	// unreadHold is how long Unread output waits until its copy is at home.
	unreadHold = 5 * time.Minute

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
func Steady(bytes uint64, bandwidth float64, w Waiter) time.Duration {
	forTime := spread(Price(bytes).Seconds(), timeShare)
	forLink := spread(float64(bytes)/max(bandwidth, 1), linkShare)
	switch w {
	case Reader:
		return max(min(forTime, readerHold), min(forLink, crowdedHold))
	case Unread:
		return min(max(forTime, forLink), unreadHold)
	}
	return max(forTime, forLink, usualPeriod)
}

// spread returns the time of which so many seconds are the given share.
func spread(seconds, share float64) time.Duration {
	return time.Duration(min(seconds/share, longestBudget.Seconds()) * float64(time.Second))
}
