package period

import "time"

const (
	// shortestWait keeps a guest computing whose copies take longer than longestWait.
	shortestWait = 500 * time.Millisecond
	// gatherWait lets a handler, or the end of the process, follow a signal before a copy begins.
	gatherWait = 20 * time.Millisecond
	// idleRest is how long a guest must have been idle to get a copy for which nothing waits. A takeover then
	// finds it in its wait, so that a signal can end that wait.
	idleRest = 500 * time.Millisecond
	// idleWait is how long a guest must have been idle before a wanted copy begins outside the budget.
	idleWait = 100 * time.Millisecond
	// clockBudget is the budget up to which the clock counts as CPU time. A guest that mostly sleeps gets small copies soon.
	clockBudget = time.Second
)

// Schedule decides when the next copy of one guest is due.
type Schedule struct {
	Every     time.Duration // if not 0, it replaces the budgets
	Eager     bool          // the guest is slower until its first copy
	Phase     float64       // from 0 to 1; shortens the usual period by up to a half, so that guests differ
	Bandwidth float64       // of the link to home, in bytes per second
	Guests    int           // number of guests that share home's link

	// The next copy. More Memory never makes it due earlier, so the caller measures only when Due is true.
	Memory uint64 // bytes that the guest has written since its last copy, or fewer
	InTurn bool   // it will wait for a turn, so it cannot crowd home's link

	// The last copy. Before the first one, the caller estimates it.
	Stop  time.Duration // time for which the guest stood still
	Took  time.Duration // time from its cut until home had it
	Bytes uint64        // on the link

	rests int // number of copies in a row that have found the guest idle, and hardly changed
}

// Moment describes a guest at one moment.
type Moment struct {
	Since time.Duration // time since its last copy
	Work  time.Duration // its CPU time since then
	Idle  time.Duration // time since it last computed, or waited for a processor
	// Wanted says that home has asked for a copy, for example after a signal. Waited is the time since then.
	Wanted bool
	Waited time.Duration
	// Presses says that the copy must not wait.
	Presses bool
}

// Due reports whether a copy must be taken now.
func (s Schedule) Due(m Moment) bool {
	switch {
	case m.Presses, s.isOverdue(m):
		return true
	case s.Every > 0:
		return m.Since >= s.Every
	case m.Wanted:
		return m.Waited >= gatherWait && s.affords(m.Since, m.Work)
	case m.Idle >= m.Since:
		return false
	case m.Idle >= idleRest<<s.rests:
		return s.affords(m.Since, m.Since)
	}
	usual := time.Duration(float64(usualPeriod) * (1 - s.Phase/2))
	return (s.Eager || m.Since >= usual) && s.affords(m.Since, m.Work)
}

// isOverdue reports whether a wanted copy is due at any price.
func (s Schedule) isOverdue(m Moment) bool {
	if !m.Wanted {
		return false
	}
	if m.Waited >= crowdedWait || m.Idle >= idleWait {
		return true
	}
	guests := s.Guests
	if s.InTurn {
		guests = 1
	}
	return m.Waited >= max(longestWait-s.Took, shortestWait) && m.Since >= s.linkBudget(guests)
}

// affords reports whether a copy stays within the shares of time and link, after so much time and CPU time.
func (s Schedule) affords(since, work time.Duration) bool {
	if s.timeBudget() <= clockBudget {
		work = max(work, since)
	}
	return work >= s.timeBudget() && since >= spread(s.Stop.Seconds(), timeShare) && since >= s.linkBudget(s.Guests)
}

// timeBudget returns the CPU time of the guest that pays for the next copy.
func (s Schedule) timeBudget() time.Duration { return spread(Price(s.Memory).Seconds(), timeShare) }

// linkBudget returns the shortest period at which the copies of so many guests stay within their share of the link.
// A copy can take longer than its bytes explain, if the link or one of the agents is busy.
func (s Schedule) linkBudget(guests int) time.Duration {
	bytes := float64(min(s.Bytes, s.Memory)) * float64(max(guests, 1))
	return spread(max(bytes/max(s.Bandwidth, 1), s.Took.Seconds()), linkShare)
}

// Taken notes a copy at the moment m. A thread uses a little CPU time to begin its wait again after a copy, so
// copies of an idle guest must become rarer.
func (s *Schedule) Taken(m Moment) {
	const mostRests = 8 // idleRest<<8 exceeds usualPeriod
	s.Memory = 0
	s.rests = min(s.rests+1, mostRests)
	if m.Idle < idleRest || m.Work > time.Millisecond {
		s.rests = 0
	}
}
