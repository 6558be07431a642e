package queue

import (
	"cmp"
	"slices"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

const (
	// loadMemory is about how long an ended job or a short peak still shows in the load that a node
	// announces.
	loadMemory = 20 * time.Second
	// Jobs start at home, and leave it within seconds if they can move. leastWaiting is the minimum
	// number of jobs that may wait at home, in addition to the jobs that have a processor.
	leastWaiting = 4
	// With more than mostLeaving moves under way, a further job would fill its memory while it waits.
	mostLeaving = 2
	leaveMemory = 3 * time.Second
)

// Room estimates how many jobs of one queue the cluster can run at once.
type Room struct {
	Width    Width
	Portable bool // the jobs may use the nodes that only mosixctl run --portable opens
	Leaving  int  // number of processes on their way from home
	// AtOnce is the part of the last Limit that needs no further move.
	AtOnce int

	others map[id.Node][]sample // samples of each node within loadMemory, oldest first
	away   []sample             // the numbers of jobs on other nodes, within leaveMemory
}

// sample is the number of a node's runnable processes that are not jobs of this queue.
type sample struct {
	ready float64
	at    time.Time
}

// Limit returns the number of jobs for the processors that other work does not use, at least 1.
// jobs has the number of running jobs by node, with "" for home.
func (r *Room) Limit(nodes []api.Node, jobs map[id.Node]int, now time.Time) int {
	if r.others == nil {
		r.others = map[id.Node][]sample{}
	}
	var home api.Node
	var here, elsewhere, away int
	for _, n := range nodes {
		switch {
		case n.Self:
			home, here = n, r.free(n, jobs[""], now)
		case !n.CanHost(r.Portable):
			elsewhere += jobs[n.Name] // the node takes no more jobs; count only the jobs that it runs
		default:
			elsewhere += r.free(n, jobs[n.Name], now)
		}
		away += jobs[n.Name]
	}
	waiting := max(int(home.CPUs), leastWaiting)
	waiting += min(r.recently(away, now), waiting/2) // jobs that have stayed must not hold up those that would leave
	if home.Stay || home.MemFreeBytes < home.MemTotalBytes/10 || r.Leaving > mostLeaving {
		waiting = 0
	}
	r.AtOnce = r.Width.Of(here + away)
	reachable := here + min(elsewhere, away+waiting)
	return min(r.Width.Of(here+elsewhere), max(r.Width.Of(reachable), reachable))
}

// recently returns by how much the number of jobs on other nodes has just risen, to away.
func (r *Room) recently(away int, now time.Time) int {
	r.away = slices.DeleteFunc(r.away, func(s sample) bool { return now.Sub(s.at) > leaveMemory })
	r.away = append(r.away, sample{float64(away), now})
	return max(away-int(r.away[0].ready), 0)
}

// free returns the number of a node's processors that are idle, or busy with jobs of this queue.
// Other work counts only if it has lasted for loadMemory, or since the queue began.
func (r *Room) free(n api.Node, jobs int, now time.Time) int {
	recent := slices.DeleteFunc(r.others[n.Name], func(s sample) bool { return now.Sub(s.at) > loadMemory })
	r.others[n.Name] = append(recent, sample{max(n.Runnable()-float64(jobs), 0), now})
	others := slices.MinFunc(r.others[n.Name], func(a, b sample) int { return cmp.Compare(a.ready, b.ready) }).ready
	return n.FreeBeside(others)
}
