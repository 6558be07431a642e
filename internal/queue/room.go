package queue

import (
	"math"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

const (
	// A job that has ended is still part of its node's announced load for about this time.
	loadMemory = 20 * time.Second
	// Jobs start at home, and leave it within seconds if they can move. At least this many may wait
	// there, beside those that have a processor.
	leastWaiting = 4
)

// Room estimates how many jobs of one queue the cluster can run at once.
type Room struct {
	peaks map[id.Node]peak
}

// peak is the largest number of jobs that a node had within loadMemory.
type peak struct {
	jobs int
	at   time.Time
}

// Limit returns the number of processors that other work does not use, at least 1. jobs has the
// number of running jobs by node, with "" for home.
func (r *Room) Limit(nodes []api.Node, jobs map[id.Node]int, now time.Time) int {
	if r.peaks == nil {
		r.peaks = map[id.Node]peak{}
	}
	var home api.Node
	var here, elsewhere, away int
	for _, n := range nodes {
		switch {
		case n.Self:
			home, here = n, r.free(n, jobs[""], now)
		case n.State != api.NodeAlive || n.TakesNoGuests || len(n.CPULacks) > 0 && !n.CPUPortable:
			elsewhere += jobs[n.Name] // these jobs take no room from others
		default:
			elsewhere += r.free(n, jobs[n.Name], now)
		}
		away += jobs[n.Name]
	}
	waiting := max(int(home.CPUs), leastWaiting)
	if home.Stay || home.MemFreeBytes < home.MemTotalBytes/10 {
		waiting = 0
	}
	return min(max(here+min(elsewhere, away+waiting), 1), MaxRunning)
}

// free returns the processors of a node that are idle, or busy with jobs of this queue.
func (r *Room) free(n api.Node, jobs int, now time.Time) int {
	if p := r.peaks[n.Name]; jobs >= p.jobs || now.Sub(p.at) > loadMemory {
		r.peaks[n.Name] = peak{jobs, now}
	}
	others := max(n.Load*n.CPUs*n.Speed-float64(r.peaks[n.Name].jobs), 0)
	return max(int(math.Ceil(n.CPUs)-math.Floor(others+0.25)), 0)
}
