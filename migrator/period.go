package migrator

import (
	"time"

	"mosix/internal/mem"
)

// Limits of the time between two copies of a protected guest.
const (
	usualPeriod   = time.Minute
	longestPeriod = 5 * time.Minute
	// longestHold is how long output waits until its copy is at home. A short sleep of the program can
	// delay it by another second.
	longestHold = 4 * time.Second
	// shortestHold keeps a guest computing whose copies take longer than longestHold.
	shortestHold = 500 * time.Millisecond
	// gatherHold lets the calls of one save, or the end of the process, follow the first held call before a copy begins.
	gatherHold = 20 * time.Millisecond
	// crowdedHold is how long output waits for its copy to begin if copies have used up their share of the link.
	crowdedHold = 30 * time.Second
	// idleRest is how long a guest must have been idle to get a copy for which nothing waits. A takeover then
	// finds it in its wait, so that a signal can end that wait.
	idleRest = 500 * time.Millisecond
	// idleHold is how long a guest must have been idle before a copy counts as free.
	idleHold = 100 * time.Millisecond

	timeShare = 0.02 // of the guest's time that copies may take
	linkShare = 0.5  // of home's link that the copies of all its guests may take
)

const (
	// FaultCost is the time that a guest loses when it first writes to a page after a copy.
	FaultCost = 2 * time.Microsecond
	// pageCost is the time that a guest stands still for each page of a copy.
	pageCost = time.Microsecond
)

// Period decides when the next copy of a protected guest is taken, unless a call forces one.
type Period struct {
	Every     time.Duration // if not 0, it replaces the budgets
	Eager     bool          // the guest is slower until its first copy
	Phase     float64       // from 0 to 1; shortens the usual period by up to a half, so that guests differ
	Bandwidth float64       // of the link to home, in bytes per second
	Guests    int           // number of guests that share home's link

	// The last copy. Before the first one, the caller estimates it.
	Cost  time.Duration // time that it has taken from the guest
	Took  time.Duration // time from its cut until home had it
	Bytes uint64

	rests int // number of copies in a row that have found the guest idle, and hardly changed
}

// Moment describes a guest at one moment.
type Moment struct {
	Since time.Duration // time since its last copy
	Idle  time.Duration // time since it last computed
	Holds bool          // output or a signal waits at home for a copy
	Held  time.Duration // for how long
	// Presses says that the guest will soon have to wait for a copy, or that its output must not wait.
	Presses bool
}

// Budget returns the shortest period at which copies stay within their shares of time and link.
func (p Period) Budget() time.Duration {
	return max(atMostLongest(p.Cost.Seconds()/timeShare), p.linkBudget())
}

// linkBudget returns the shortest period at which copies stay within their share of the link. A copy can
// take longer than its bytes explain, if the link or one of the agents is busy.
func (p Period) linkBudget() time.Duration {
	return atMostLongest(max(float64(p.Bytes)*float64(max(p.Guests, 1))/max(p.Bandwidth, 1), p.Took.Seconds()) / linkShare)
}

func atMostLongest(seconds float64) time.Duration {
	return time.Duration(min(seconds, longestPeriod.Seconds()) * float64(time.Second))
}

// Due reports whether a copy must be taken now.
func (p Period) Due(m Moment) bool {
	switch {
	case m.Presses, m.Holds && (m.Idle >= idleHold || m.Held >= crowdedHold):
		return true
	case m.Holds && m.Held >= max(longestHold-p.Took, shortestHold) && m.Since >= p.linkBudget():
		return true
	case p.Every > 0:
		return m.Since >= p.Every
	case m.Holds:
		return m.Since >= p.Budget() && m.Held >= gatherHold
	case p.Eager, m.Idle >= idleRest<<p.rests:
		return m.Since >= p.Budget() && m.Idle < m.Since
	}
	return m.Since >= max(time.Duration(float64(usualPeriod)*(1-p.Phase/2)), p.Budget()) && m.Idle < m.Since
}

// Grow adds the cost of memory that the guest has gained since its last copy.
func (p *Period) Grow(bytes uint64) {
	p.Cost += time.Duration(bytes/mem.PageSize) * (FaultCost + pageCost)
}

// Taken notes a copy at the moment m. The guest has used the CPU time work since the previous one. A thread
// uses a little to begin its wait again after a copy, so such copies must become rarer.
func (p *Period) Taken(m Moment, work time.Duration) {
	const mostRests = 8 // idleRest<<8 exceeds usualPeriod
	if p.rests = min(p.rests+1, mostRests); m.Idle < idleRest || work > time.Millisecond {
		p.rests = 0
	}
}
