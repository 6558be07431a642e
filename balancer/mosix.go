package balancer

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"mosix/internal/id"
)

// Mosix is the classic rule of MOSIX: a process moves if the exported load of the target, plus 1.3
// processes, is below the mean load of this node. The second-heaviest process moves, and a single
// heavy process stays. This version also weighs the cost of the move, and requires a minimum stay
// on each node. It discourages a return to a node that the process has left.
type Mosix struct {
	Margin       float64       // processes added to the target's load: the moved one and a margin
	CostFactor   float64       // minimum ratio of the gain of a move to its cost
	MinReady     time.Duration // minimum total time that a process ran or waited for a processor
	HeavyShare   float64       // minimum Candidate.ReadyLast of a heavy process
	MinResidency time.Duration // minimum time on a node before the next move
	ReturnHold   time.Duration // how long after a departure a return needs ReturnMargin
	ReturnNever  time.Duration // how long after a departure a return is forbidden
	ReturnMargin float64       // extra margin for a return, in processes
	MaxAge       time.Duration // maximum age of information about a target
	MaxMoves     int           // maximum number of concurrent moves, each to a different target
	RefusalHold  time.Duration // how long a target gets no offers after it refused one
	PairHold     time.Duration // how long a target is not offered a process that it refused
	FailHold     time.Duration // how long a process stays after a failed move

	// priced lets PairHold and FailHold grow with the time that attempts have wasted, and weighs each return.
	priced bool
}

var _ Policy = Mosix{}

// NewMosix returns the policy with its usual parameters.
func NewMosix() Mosix {
	return Mosix{
		Margin: 1.3, CostFactor: 3, MinReady: 2 * time.Second, HeavyShare: 0.5, MinResidency: time.Second,
		ReturnHold: 2 * time.Minute, ReturnNever: 10 * time.Second, ReturnMargin: 2, MaxAge: 15 * time.Second, MaxMoves: 4,
		RefusalHold: 2 * time.Second, PairHold: 15 * time.Second, FailHold: 30 * time.Second,
	}
}

// Name implements Policy.
func (Mosix) Name() string { return "mosix" }

// Decide implements Policy.
func (m Mosix) Decide(v View, now time.Duration, rng *rand.Rand) Decision {
	var d Decision
	pool, why := m.candidates(v, now)
	if len(pool) == 0 {
		d.Why = why
		return d
	}
	slots, why := m.slots(v)
	if slots <= 0 {
		d.Why = why
		return d
	}
	targets, why := m.targets(v, now, rng)
	d.Why = why
	n := v.Self.Mean
	for _, t := range targets {
		if len(d.Moves) == slots || len(pool) == 0 {
			break
		}
		if d.Why != "" && t.load+t.Capacity().Of(m.Margin) >= n {
			continue // no candidate can meet the rule; keep d.Why from the better target
		}
		for i, c := range pool {
			move, no := m.judge(v, c, t, n, now)
			if no != "" {
				if d.Why == "" { // keep the reason of the best candidate on the best target
					d.Why = no
				}
				continue
			}
			d.Moves = append(d.Moves, move)
			d.Why = ""
			n = math.Max(0, n-v.Self.Capacity().Of(weight(c.ReadyLast)))
			pool = slices.Delete(slices.Clone(pool), i, i+1)
			break
		}
	}
	switch {
	case d.Why != "":
	case len(pool) == 0:
		d.Why = "no other process is a candidate"
	case len(d.Moves) == slots:
		d.Why = fmt.Sprintf("at most %d processes may move at the same time", m.MaxMoves)
	default:
		d.Why = fmt.Sprintf("each target gets only one process at a time; targets: %d", len(targets))
	}
	return d
}

// slots returns how many more moves may start now. If n <= 0, why gives the reason.
func (m Mosix) slots(v View) (n int, why string) {
	n = m.MaxMoves
	for _, a := range v.Attempts {
		if a.Outcome == Pending {
			n--
		}
	}
	return n, fmt.Sprintf("%d processes are moving, the maximum", m.MaxMoves)
}

// candidates returns the processes that may move, the best one first, or the reason why there is
// none.
func (m Mosix) candidates(v View, now time.Duration) ([]Candidate, string) {
	var movable []Candidate
	heavy, bound, why := 0, 0, ""
	for _, c := range v.Processes {
		if c.Ready < m.MinReady || c.ReadyLast < m.HeavyShare {
			continue
		}
		held := c.Unmovable
		leaving := false
		for _, a := range v.Attempts {
			if a.Process != c.Process {
				continue
			}
			leaving = leaving || a.Outcome == Pending
			if a.Outcome == Failed && now-a.At < m.FailHold {
				held = fmt.Sprintf("its move to %s failed %.1f s ago", a.To, (now - a.At).Seconds())
			}
		}
		if leaving {
			continue
		}
		heavy++
		if held != "" {
			bound++
			why = fmt.Sprintf("%s stays: %s", c.Process, held)
			continue
		}
		movable = append(movable, c)
	}
	if heavy < 2 {
		return nil, fmt.Sprintf("heavy processes (ready to run for %[2]s of the last period, and for %[3]s in total): %[1]d; a single one stays",
			heavy, fmt.Sprintf("%.0f %%", 100*m.HeavyShare), m.MinReady)
	}
	if len(movable) == 0 {
		return nil, fmt.Sprintf("none of %d heavy processes can move: %s", heavy, why)
	}
	// Sort guests before the node's own processes. Within each group, processes that would wait
	// long for home come last. Ties go to the process with more CPU time, because it will probably
	// run longer.
	native := func(c Candidate) int {
		if c.Process.Home == v.Self.Name {
			return 1
		}
		return 0
	}
	slices.SortFunc(movable, func(a, b Candidate) int {
		return cmp.Or(cmp.Compare(native(a), native(b)), cmp.Compare(a.talkative(), b.talkative()), cmp.Compare(b.CPU, a.CPU), cmp.Compare(a.Process.PID, b.Process.PID),
			cmp.Compare(a.Process.Home, b.Process.Home))
	})
	if bound == 0 {
		// One heavy process stays: the heaviest of the node's own, or else the heaviest guest.
		stay := max(0, slices.IndexFunc(movable, func(c Candidate) bool { return native(c) == 1 }))
		if last := len(movable) - 1; movable[last].talkative() == 1 {
			stay = last // keep the process that would wait for home: it gains least
		}
		movable = slices.Delete(movable, stay, stay+1)
	}
	return movable, ""
}

// target is a possible target of a move, with its estimated current load.
type target struct {
	Node
	load float64 // exported load, plus processes sent there after it was measured
	rank float64 // slowdown of one more process, with the time on the link; function aged corrects the load
}

// targets returns the possible targets, the best one first, or the reason why there is none.
func (m Mosix) targets(v View, now time.Duration, rng *rand.Rand) ([]target, string) {
	var ts []target
	why := "no other node is known"
	for _, n := range v.Nodes {
		t, no := m.target(v, n, now)
		if no != "" {
			why = no
			continue
		}
		ts = append(ts, t)
	}
	if len(ts) == 0 {
		return nil, why
	}
	// Nodes of equal rank are in random order. Otherwise all sources would choose the same one.
	rng.Shuffle(len(ts), func(i, j int) { ts[i], ts[j] = ts[j], ts[i] })
	slices.SortStableFunc(ts, func(a, b target) int { return cmp.Compare(a.rank, b.rank) })
	return ts, ""
}

func (m Mosix) target(v View, n Node, now time.Duration) (target, string) {
	if n.Unfit != "" {
		return target{}, fmt.Sprintf("%s cannot take processes: %s", n.Name, n.Unfit)
	}
	if n.Age > m.MaxAge {
		return target{}, fmt.Sprintf("%s is not considered: its load is only known from %.1f s ago", n.Name, n.Age.Seconds())
	}
	t := target{Node: n, load: n.Exported}
	for _, a := range v.Attempts {
		if a.To != n.Name {
			continue
		}
		switch {
		case a.Outcome == Pending:
			return target{}, fmt.Sprintf("%s is already moving to %s", a.Process, n.Name)
		case a.Outcome == Refused && now-a.At < m.RefusalHold:
			return target{}, fmt.Sprintf("%s refused %.1f s ago", n.Name, (now - a.At).Seconds())
		case a.Outcome == Moved && a.At > now-n.Age:
			t.load += n.Capacity().Of(weight(a.Ready)) // the known load is older than the move
		}
	}
	t.rank = n.Capacity().Slowdown(aged(t.load, n.Age)+n.Capacity().Of(1)) + v.surcharge(n.Link, usualBytes).Seconds()/usualLife.Seconds()
	return t, ""
}

// Targets are ranked for a process with so much memory, and so much CPU time ahead.
const usualBytes, usualLife = 16 << 20, 10 * time.Second

// aged raises a load below 1 towards 1 as its age grows. Other nodes soon send processes to an idle
// node, so an old low load is probably out of date.
func aged(l float64, age time.Duration) float64 {
	if l >= 1 {
		return l
	}
	return 1 - (1-l)/(1+4*age.Seconds())
}

// clearlyFaster exceeds the error with which nodes measure their speed.
const clearlyFaster = 1.1

// judge returns the move of c to t, or the reason why c should stay. n is the load of this node.
func (m Mosix) judge(v View, c Candidate, t target, n float64, now time.Duration) (Move, string) {
	no := func(format string, args ...any) (Move, string) {
		return Move{}, fmt.Sprintf("%s stays: ", c.Process) + fmt.Sprintf(format, args...)
	}
	if why := c.barred(t.Node); why != "" {
		return no("it may not move to %s: %s", t.Name, why)
	}
	if m.priced && c.Process.Home == v.Self.Name {
		x := venture{cost: c.Charged, copies: c.protection(t.Node), life: c.CPU, ready: max(min(c.Ready, c.Residency), c.CPU), bytes: c.Bytes - min(c.Files, c.Bytes)}
		if why := v.tooDear(x, n); why != "" {
			return no("%s", why)
		}
	}
	cost := v.cost(c, t.Node)
	stay := m.MinResidency
	if len(c.Left) > 0 || c.Process.Home != v.Self.Name {
		stay += time.Duration(m.CostFactor * float64(cost)) // let the last move pay for itself first
	}
	if c.Residency < stay {
		return no("it arrived %.1f s ago, and must stay for %.1f s", c.Residency.Seconds(), stay.Seconds())
	}
	margin := m.Margin + weight(c.ReadyLast) - 1
	if ago, left := leftAgo(c, t.Name); left {
		if ago < m.ReturnNever {
			return no("it left %s %.1f s ago", t.Name, ago.Seconds())
		}
		if ago < m.ReturnHold {
			margin += m.ReturnMargin
		}
	}
	added := t.Capacity().Of(margin)
	g := gain(v.Self, n, t.Node, t.load, c.ReadyLast)
	// A guest that goes home stops waiting for forwarded calls. If that gain alone is enough, the
	// loads need not meet the classic rule. Default has an account for that.
	homesick := !m.priced && c.wait(t.Node) == 0 && c.wait(v.Self) > g.needed
	faster := m.priced && g.here > clearlyFaster*g.there // loads say little about nodes with other cores
	if t.load+added >= n && !homesick && !faster {
		return no("the load of %s would be %.2f + %.1f processes (%.2f) = %.2f, which is not below the mean load here, %.2f", t.Name, t.load, margin, added, t.load+added, n)
	}
	waits := c.wait(t.Node) - c.wait(v.Self)
	if g.value -= waits; g.value <= g.needed {
		if waits == 0 {
			return no("slowdown %.2f here and %.2f on %s differ by less than %.2f", g.here, g.there, t.Name, g.needed)
		}
		forced := c.protection(t.Node).PriceOn(t.Node, c.CPU).Forced
		if g.value+forced > g.needed { // it would gain without these copies
			return no("%s", c.Protection.tooOften())
		}
		what := "its calls to home"
		if c.Protection.On {
			what += " and its protection"
		}
		return no("slowdown %.2f here and %.2f on %s, with %+.2f for %s, differ by less than %.2f", g.here, g.there, t.Name, waits, what, g.needed)
	}
	tooFast := v.freezesLong(c, t.Link)
	brakes := v.paysForBrake(c, t.Link, c.CPU.Seconds()*g.value)
	if tooFast != "" && !brakes {
		return no("%s; slowing it down for the move would not pay", tooFast)
	}
	if tooFast != "" {
		cost = v.Costs.Over(t.Link).Of(c.Bytes) // paysForBrake has priced the further rounds
	}
	if c.CPU.Seconds()*g.value <= m.CostFactor*cost.Seconds() {
		return no("%.2f s of CPU time x %.2f gained on %s does not exceed %.0f x %.2f s for moving %s%s",
			c.CPU.Seconds(), g.value, t.Name, m.CostFactor, cost.Seconds(), bytesText(c.Bytes), t.Link.phrase())
	}
	if why := noRoom(t.Node, c.needs(t.Node)); why != "" {
		return no("%s", why)
	}
	if needs := c.needs(t.Node); m.priced && needs >= usherLeast && crowds(t.Node, needs) { // it would send a process away again
		return no("%s would be short of memory with %s more", t.Name, bytesText(needs))
	}
	// Loads that have reversed within some time are expected to reverse again within that time.
	if ago, left := leftAgo(c, t.Name); left && m.priced && ago.Seconds()*g.value/(g.here+c.wait(v.Self)) <= m.CostFactor*cost.Seconds() {
		return no("it left %s %.1f s ago, and in that time a return would not gain %.0f x %.2f s for its move", t.Name, ago.Seconds(), m.CostFactor, cost.Seconds())
	}
	if a, ok := m.holding(v, m.PairHold, now, func(a Attempt) bool { return a.Process == c.Process && a.To == t.Name && a.Outcome == Refused }); ok {
		return no("%s refused it %.1f s ago", t.Name, (now - a.At).Seconds())
	}
	why := fmt.Sprintf("the load of %s will be %.2f + %.1f processes (%.2f) = %.2f, which is below the mean load here, %.2f", t.Name, t.load, margin, added, t.load+added, n)
	if homesick {
		why = fmt.Sprintf("its system calls wait %.2f s for its home per second of CPU time", c.Talk)
	} else if t.load+added >= n {
		why = fmt.Sprintf("it gets faster cores on %s", t.Name)
	}
	return Move{
		Process: c.Process, To: t.Name, Gain: g.value, Cost: cost, Brakes: brakes,
		Reason: fmt.Sprintf("%s; slowdown %.2f here, %.2f there; %.2f s of CPU time x %.2f gained > %.0f x %.2f s for moving %s",
			why, g.here, g.there, c.CPU.Seconds(), g.value, m.CostFactor, cost.Seconds(), bytesText(c.Bytes)),
		Offer: Offer{
			Process: c.Process, From: v.Self.Name, Load: v.Self.Capacity().Even(n), CPUs: v.Self.CPUs, Speed: v.Self.Speed, Ready: c.ReadyLast, Bytes: c.Bytes,
		},
	}, ""
}

// holding returns the last of the attempts that vain selects, and whether it still forbids a further one. It
// does so for the time least. A priced hold adds CostFactor times the attempt's duration, and twice the previous hold.
func (m Mosix) holding(v View, least, now time.Duration, vain func(Attempt) bool) (last Attempt, holds bool) {
	var hold time.Duration
	for _, a := range v.Attempts {
		if !vain(a) {
			continue
		}
		if last, holds = a, holds || now-a.At < least; m.priced {
			hold = min(2*hold+least+time.Duration(m.CostFactor*float64(a.Took)), time.Hour)
			holds = now-a.At < a.Took+hold
		}
	}
	return last, holds
}

// leftAgo returns how long ago the process left node, and whether it ever did. If c.Left has no
// entry for a guest's home, the guest's arrival here counts as its departure from home.
func leftAgo(c Candidate, node id.Node) (ago time.Duration, left bool) {
	for _, d := range c.Left {
		if d.Node == node && (!left || d.Ago < ago) {
			ago, left = d.Ago, true
		}
	}
	if !left && c.Process.Home == node {
		return c.Residency, true
	}
	return ago, left
}

// talkative returns 1 if the process, when away, would spend more than a third of its time waiting
// for home. Otherwise it returns 0. Mosix.candidates uses it as a sort key.
func (c Candidate) talkative() int {
	if c.wait(Node{}) > 0.5 {
		return 1
	}
	return 0
}
