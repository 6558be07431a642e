package balancer

import (
	"fmt"
	"slices"
	"time"
)

// Evict sends guests home if this node is short of memory. It comes before the decision of the
// policy p, so the node's own processes stay. guests includes those that sleep. Policy None keeps
// protected guests, which survive the OOM killer.
//
// done is false if no guest leaves, and p must decide.
func Evict(p Policy, v View, guests []Candidate, now time.Duration) (d Decision, done bool) {
	later := v.Self
	later.MemPromised += uint64(rescueTime(v, guests).Seconds() * float64(v.Self.MemFalls))
	need := Lacks(later)
	if need == 0 {
		return d, false
	}
	_, manual := p.(None)
	early := Lacks(v.Self) == 0
	var pool []Candidate
	for _, c := range guests {
		leaves := slices.ContainsFunc(v.Attempts, func(a Attempt) bool { return a.Process == c.Process && a.Outcome == Pending })
		switch {
		case leaves: // the free memory of its home is out of date until it has arrived
			return Decision{Why: fmt.Sprintf("memory is short, and the guest %s is already leaving", c.Process)}, true
		case c.Protection.On && (manual || early):
		case c.Bytes >= usherLeast && NewDefault().held(v, c, now) == "":
			pool = append(pool, c)
		}
	}
	sortForRelief(pool, need)
	taken := map[NodeID]uint64{}
	for _, c := range pool {
		home := v.node(c.Process.Home)
		home.MemPromised = taken[home.Name]
		if need == 0 || !takesBack(home, v.Self, c) {
			continue
		}
		d.Moves = append(d.Moves, relief(v, c, target{Node: home}))
		d.Why = "guests go home first to free memory"
		taken[home.Name] += c.needs(home)
		need -= min(need, c.Bytes)
	}
	return d, len(d.Moves) > 0
}

// rescueTime returns how much earlier the unprotected guests must leave, because the OOM killer
// would end them for good. A node under pressure moves them more slowly than estimated.
func rescueTime(v View, guests []Candidate) (d time.Duration) {
	const caution, longest = 4, time.Minute
	for _, c := range guests {
		if !c.Protection.On {
			d += caution * v.Costs.Over(v.node(c.Process.Home).Link).Of(c.Bytes)
		}
	}
	return min(d, longest)
}

// takesBack reports whether home has the memory for c, and would not send it away again. An
// unprotected guest may be the process that grows, so it must get more room than it has on host.
func takesBack(home, host Node, c Candidate) bool {
	if home.MemTotal == 0 || crowds(home, c.needs(home)) {
		return false
	}
	return c.Protection.On || Room(home)-c.Bytes+host.MemPromised > host.MemFree
}

// crowds reports whether node n would be short of memory with so many more bytes in use.
func crowds(n Node, bytes uint64) bool {
	n.MemPromised += bytes
	return Lacks(n) > 0
}
