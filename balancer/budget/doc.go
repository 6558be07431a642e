// Package budget shares the link of one home among its moves and copies, and charges each guest what it costs there.
// Its one invariant: no transfer gets a turn while earlier ones keep the link full, unless it would starve.
//
// Sizes are link times: how long the bytes would take if they had home's link to themselves. All other times come
// from one monotonic clock. The types are not safe for concurrent use, and their zero values are ready.
package budget

import "time"

// LinkTime returns how long so many bytes take at a bandwidth in bytes per second, or 0 if that is not known.
func LinkTime(bytes uint64, bandwidth float64) time.Duration {
	if bandwidth <= 0 {
		return 0
	}
	return time.Duration(min(float64(bytes)/bandwidth, time.Hour.Seconds()) * float64(time.Second))
}
