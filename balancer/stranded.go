package balancer

import (
	"fmt"
	"time"
)

// leastWaited is how long a guest must have waited for its link. Most programs do so briefly when they start.
const leastWaited = 500 * time.Millisecond

// stillComputes is the Candidate.ReadyLast of a guest in which only helper threads wait.
const stillComputes = 0.8

// stranded returns the moves of guests that mainly wait for the link to their homes. Nobody knows how
// long such a phase will last. So a guest goes home when it has waited as long as the moves home and
// away again take. It then loses at most twice as much as with the best choice (Karlin and others 1988).
// The home is asked first, because other hosts may see the same idle home.
func (p Default) stranded(v View, now time.Duration) (moves []Move) {
	for _, c := range v.Processes {
		if c.Process.Home == v.Self.Name || c.Waited < leastWaited || c.ReadyLast > stillComputes || p.held(v, c, now) != "" {
			continue
		}
		for _, home := range v.Nodes {
			if home.Name != c.Process.Home {
				continue
			}
			cost, g := v.cost(c, home), gain(v.Self, v.Self.Mean, home, home.Load, c.ReadyLast)
			if c.Waited < 2*cost || g.value+c.Talk <= g.needed || noRoom(home, c.needs(home)) != "" {
				continue
			}
			ask, waits := p.asksHome(v, c, home, now)
			if waits {
				continue
			}
			moves = append(moves, Move{Process: c.Process, To: home.Name, Gain: g.value + c.Talk, Cost: cost, Must: true, Ask: ask,
				Reason: fmt.Sprintf("it has waited %.1f s for the link to its home, %.1f s per second of CPU time; slowdown %.2f here, %.2f at home; the move takes %.1f s",
					c.Waited.Seconds(), c.Talk, g.here, g.there, cost.Seconds()),
				Offer: Offer{Process: c.Process, From: v.Self.Name, Load: g.here + c.Talk, CPUs: v.Self.CPUs, Speed: v.Self.Speed, Ready: c.ReadyLast, Bytes: c.needs(home)}})
		}
	}
	return moves
}

// asksHome returns the nodes to ask before the stranded guest c moves, and whether c must still wait after a refusal.
// A closed home refuses every offer, and so does a full home of an earlier release. So c moves without asking
// if its home is closed, or has refused three times.
func (p Default) asksHome(v View, c Candidate, home Node, now time.Duration) (ask []NodeID, waits bool) {
	const mostRefusals = 3
	refusals := 0
	_, waits = p.holding(v, p.PairHold, now, func(a Attempt) bool {
		refused := a.Process == c.Process && a.To == home.Name && a.Outcome == Refused
		if refused {
			refusals++
		}
		return refused
	})
	if home.Unfit == "" && refusals < mostRefusals {
		ask = []NodeID{home.Name}
	}
	return ask, waits
}
