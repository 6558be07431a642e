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

// Default is the default policy. It moves a process if that saves more time than the move costs. It
// asks three nodes and takes the best one. Idle nodes ask others for work. New processes start on a
// node with a free processor.
//
// The criterion is that of Harchol-Balter and Downey (1997, section 5): half of the processes that
// have used T seconds of CPU time will reach 2T. So the used CPU time is the best estimate of the
// remaining CPU time.
//
// Gossip data is stale, and nodes that relied on it alone would all choose the same target. So
// Default asks the two nodes that look best, and a random one (Mitzenmacher 2000, Dahlin 2000).
type Default struct {
	Mosix         // limits and checks of the classic rule, with Margin 1, and prices in place of its long holds
	Known int     // number of best-ranked nodes to ask
	Blind int     // number of random nodes to ask
	Asks  int     // maximum number of rounds of offers for a new process
	Left  float64 // tolerance of Pull's idle test, as a fraction of a lone process's slowdown
}

var (
	_ Policy = Default{}
	_ Placer = Default{}
	_ Puller = Default{}
)

// NewDefault returns the policy with its usual parameters.
func NewDefault() Default {
	m := NewMosix()
	m.Margin, m.ReturnHold, m.ReturnNever, m.PairHold, m.FailHold, m.priced = 1, 0, 0, m.RefusalHold, time.Second, true
	return Default{Mosix: m, Known: 2, Blind: 1, Asks: 8, Left: 0.1}
}

// Name implements Policy.
func (Default) Name() string { return "default" }

// Decide implements Policy. It tries these steps in order: free memory (usher), send home guests
// that cost more than they give (returns), and balance the load (processors).
func (p Default) Decide(v View, now time.Duration, rng *rand.Rand) Decision {
	relief, done := p.usher(v, now)
	if done {
		return relief
	}
	if moves := p.returns(v, now); len(moves) > 0 {
		return Decision{Moves: moves, Why: "guests that cost more than they give go first"}
	}
	d := p.processors(v, now, rng)
	if relief.Why != "" && len(d.Moves) == 0 {
		d.Why = relief.Why + "; " + d.Why
	}
	return d
}

// processors chooses moves that save time because the processors of the target are less busy or
// faster.
func (p Default) processors(v View, now time.Duration, rng *rand.Rand) Decision {
	var d Decision
	slots, why := p.slots(v)
	if slots <= 0 {
		d.Why = why
		return d
	}
	n := v.Self.settled()
	pool, why := p.pool(v, now)
	if len(pool) == 0 {
		d.Why = why
		return d
	}
	// Usually no process can gain, so check that before ranking the targets.
	if here, best := v.Self.Capacity().Slowdown(n), emptiest(v); here <= best && len(v.Nodes) > 0 {
		d.Why = fmt.Sprintf("no process would run faster elsewhere: slowdown %.2f here, %.2f on an idle node", v.Self.local(here), v.Self.local(best))
		return d
	}
	targets, why := p.targets(recent(v), now, rng)
	d.Why = why
	for len(d.Moves) < slots && len(pool) > 0 && len(targets) > 0 {
		i, move, no := p.best(v, pool, targets[0], n, now)
		if no != "" {
			// A process that is barred from this target may fit the next one.
			if d.Why = no; barredSome(pool, targets[0].Node) {
				targets = targets[1:]
				continue
			}
			first := targets[0].Node // a busier node may still pay if its link or kernel is better
			targets = slices.DeleteFunc(targets, func(t target) bool { return !t.beats(first) })
			continue
		}
		asked := p.ask(p.open(v, pool[i], targets, n, now), rng)
		for _, t := range asked {
			move.Ask = append(move.Ask, t.Name)
		}
		d.Moves = append(d.Moves, move)
		d.Why = "no other process would gain by a move"
		n = math.Max(0, n-v.Self.Capacity().Of(weight(pool[i].ReadyLast)))
		pool = slices.Delete(pool, i, i+1)
		targets = slices.DeleteFunc(targets, func(t target) bool { return slices.Contains(move.Ask, t.Name) })
	}
	if d.Why == "" {
		d.Why = "no other process would gain by a move"
	}
	return d
}

// emptiest returns the slowdown of a process that runs alone on the fastest of the other nodes.
func emptiest(v View) float64 {
	best := math.Inf(1)
	for i := range v.Nodes {
		best = math.Min(best, v.Nodes[i].Capacity().Alone())
	}
	return best
}

// barredSome reports whether at least one process in pool is barred from the node.
func barredSome(pool []Candidate, node Node) bool {
	return slices.ContainsFunc(pool, func(c Candidate) bool { return c.barred(node) != "" })
}

// open returns the targets that c may be offered to, beside ts[0], to which it would move. Their loads
// may be out of date. So only a bar, a worse link or an older kernel excludes them.
func (p Default) open(v View, c Candidate, ts []target, n float64, now time.Duration) []target {
	return slices.DeleteFunc(slices.Clone(ts), func(t target) bool {
		if alike := ts[0]; alike.beats(t.Node) {
			alike.Link, alike.WholeCopies = t.Link, t.WholeCopies
			if _, no := p.judge(v, c, alike, n, now); no != "" {
				return true
			}
		}
		return c.barred(t.Node) != ""
	})
}

// sides returns the processes that may move and the possible targets, or the reason why there are
// none.
func (p Default) sides(v View, now time.Duration, rng *rand.Rand) (pool []Candidate, targets []target, why string) {
	slots, why := p.slots(v)
	if slots <= 0 {
		return nil, nil, why
	}
	if pool, why = p.pool(v, now); len(pool) == 0 {
		return nil, nil, why
	}
	targets, why = p.targets(v, now, rng)
	return pool, targets, why
}

// recent returns a copy of v in which Node.Load replaces Node.Exported, which falls slowly. The
// slow fall protects idle nodes from a flood of processes. Default does not need that protection,
// because it asks the target first.
func recent(v View) View {
	v.Nodes = slices.Clone(v.Nodes)
	for i := range v.Nodes {
		v.Nodes[i].Exported = v.Nodes[i].Load
	}
	return v
}

// pool returns the processes that may move, or the reason why there is none. It includes a process
// that is alone on the node: on a faster node that process may still gain.
func (p Default) pool(v View, now time.Duration) ([]Candidate, string) {
	var out []Candidate
	why := "no process has used or waited for a processor for long enough"
	for _, c := range v.Processes {
		if c.Ready < p.MinReady || c.ReadyLast < p.HeavyShare {
			continue
		}
		if held := p.held(v, c, now); held != "" {
			why = fmt.Sprintf("%s stays: %s", c.Process, held)
			continue
		}
		out = append(out, c)
	}
	return out, why
}

// held returns the reason why a process may not move now, or "".
func (p Default) held(v View, c Candidate, now time.Duration) string {
	if slices.ContainsFunc(v.Attempts, func(a Attempt) bool { return a.Process == c.Process && a.Outcome == Pending }) {
		return "it is already moving"
	}
	if a, ok := p.holding(v, p.FailHold, now, func(a Attempt) bool { return a.Process == c.Process && a.Outcome == Failed }); ok {
		return fmt.Sprintf("its move to %s failed %.1f s ago", a.To, (now - a.At - a.Took).Seconds())
	}
	return c.Unmovable
}

// settled returns the mean load of this node, without the processes that have just left or ended.
func (n Node) settled() float64 { return min(n.Mean, cmp.Or(n.Now, n.Mean)) }

// briefFactor is how many times as fast a Brief process must run on its target. Smaller differences
// end without a move of grown processes, because the next new ones start on the emptier node.
const briefFactor = 1.8

// best returns the index in pool of the process that gains most by a move to t, and that move. If
// no process gains, why gives the reason.
func (p Default) best(v View, pool []Candidate, t target, n float64, now time.Duration) (at int, best Move, why string) {
	most := math.Inf(-1)
	for i, c := range pool {
		m, no := p.judge(v, c, t, n, now)
		if g := gain(v.Self, n, t.Node, t.load, c.ReadyLast); no == "" && c.Brief && g.here < briefFactor*g.there {
			no = fmt.Sprintf("%s stays: others of its kind end within seconds, and on %s it would run only %.1f times as fast", c.Process, t.Name, g.here/g.there)
		}
		if no != "" {
			if why == "" {
				why = no
			}
			continue
		}
		// Expected gain: the time saved if the process runs as long again as it already has, minus
		// the weighted cost of the move. A guest's gain counts twice, so guests leave before the
		// node's own processes.
		worth := c.CPU.Seconds()*m.Gain - p.CostFactor*m.Cost.Seconds()
		worth /= 1 + (c.Charged.CPU+c.Charged.Link)*float64(v.Budget.Busy) // the more guests share the budget, the more their costs matter
		switch {
		case c.Brief: // the oldest one would end first, so the cheapest move is best
			worth = 1 / (1 + m.Cost.Seconds())
		case c.Process.Home != v.Self.Name:
			worth *= 2
		}
		if worth > most {
			at, best, most = i, m, worth
		}
	}
	if !math.IsInf(most, -1) {
		why = ""
	}
	return at, best, why
}

// ask returns the targets to ask: the p.Known best-ranked targets, and p.Blind random others.
func (p Default) ask(ts []target, rng *rand.Rand) []target {
	known := min(p.Known, len(ts))
	out := slices.Clone(ts[:known])
	rest := slices.Clone(ts[known:])
	for range min(p.Blind, len(rest)) {
		i := rng.IntN(len(rest))
		out = append(out, rest[i])
		rest = slices.Delete(rest, i, i+1)
	}
	return out
}

// Place implements Placer.
func (p Default) Place(v View, b Birth, told []Told, now time.Duration, rng *rand.Rand) Placement {
	load := v.Self.Now + v.Self.Capacity().Of(1)
	here, shared := v.Self.local(v.Self.Capacity().Slowdown(load)), v.Self.sharedGain(load)
	start := venture{cost: b.Charged, copies: b.Protection, life: b.Life, ready: b.Ready, stream: b.Stream, asked: b.Asked, bytes: b.Bytes - min(b.Files, b.Bytes), compared: b.Libraries}
	if why := v.tooDear(start, load); why != "" {
		return Placement{Done: true, Why: why}
	}
	best, at := here, id.Node("")
	// toll is the slowdown that being on n adds, by the calls, the protection and a slower start.
	toll := func(n Node) float64 {
		waits := n.Link.Wait(b.Sends) + b.Protection.PriceOn(n, b.Life).Total()
		return max(b.Talk, waits) + p.CostFactor*v.surcharge(n.Link, b.Bytes-min(b.Files, b.Bytes)).Seconds()/max(b.Life, time.Millisecond).Seconds()/shared
	}
	for _, x := range told {
		if there := v.Self.local(x.Answer.rank()) + toll(v.node(x.Node)); x.Answer.OK && there < best {
			best, at = there, x.Node
		}
	}
	saved := func(there float64) time.Duration { return time.Duration((here - there) * shared * float64(b.Life)) }
	if at != "" && saved(best) <= b.Cost {
		best, at = here, ""
	}
	// Further offers could at best find a node with a free processor; free is the slowdown there.
	free := math.Inf(1)
	ifIdle := func(n Node) float64 { return v.Self.local(n.Capacity().Alone()) + toll(n) }
	unprotected := ""
	v.Nodes = slices.DeleteFunc(slices.Clone(v.Nodes), func(n Node) bool {
		if why := b.Protection.bars(n, b.Life); why != "" {
			unprotected = fmt.Sprintf("; it may not move to %s: %s", n.Name, why)
			return true
		}
		return b.Barred[n.Name] != "" || n.Link != Link{} && ifIdle(n) >= here
	})
	for _, n := range v.Nodes {
		free = math.Min(free, ifIdle(n))
	}
	settled := Placement{To: at, Done: true, Why: fmt.Sprintf("slowdown %.2f here, %.2f on the chosen node; saves %.2f s in an expected %.2f s of CPU time; a start elsewhere costs %.2f s",
		here, best, saved(best).Seconds(), b.Life.Seconds(), b.Cost.Seconds())}
	if at == "" {
		settled.Why += unprotected
	}
	if best <= free || time.Duration((best-free)*shared*float64(b.Life)) <= b.Cost || len(told) >= p.Asks*(p.Known+p.Blind) {
		return settled
	}
	ts, _ := p.targets(recent(v), now, rng)
	ts = slices.DeleteFunc(ts, func(t target) bool {
		return slices.ContainsFunc(told, func(x Told) bool { return x.Node == t.Name })
	})
	for _, t := range p.ask(ts, rng) {
		settled.Ask = append(settled.Ask, t.Name)
	}
	settled.Done = len(settled.Ask) == 0
	return settled
}

// Pull implements Puller.
func (p Default) Pull(v View, now time.Duration, rng *rand.Rand) []id.Node {
	// A node that has just become idle keeps its capacity for new processes. It pulls running
	// processes only after it was idle for a whole period.
	c := v.Self.Capacity()
	if c.Even(math.Max(v.Self.Now, v.Self.True)+c.Of(1)) > c.Alone()*(1+p.Left) || v.Self.Unfit != "" {
		return nil
	}
	var busy []Node
	for _, n := range v.Nodes {
		if n.Age <= p.MaxAge && n.Capacity().Even(n.Load) > n.Capacity().Alone()+n.Capacity().Of(0.5) {
			busy = append(busy, n)
		}
	}
	rng.Shuffle(len(busy), func(i, j int) { busy[i], busy[j] = busy[j], busy[i] })
	slices.SortStableFunc(busy, func(a, b Node) int {
		return cmp.Compare(b.Load/(1+b.Age.Seconds()), a.Load/(1+a.Age.Seconds()))
	})
	var out []id.Node
	for _, n := range busy[:min(len(busy), p.Known+p.Blind)] {
		out = append(out, n.Name)
	}
	return out
}

// Give implements Puller.
func (p Default) Give(v View, asker Node, now time.Duration, rng *rand.Rand) (Move, string) {
	pool, why := p.pool(v, now)
	if len(pool) == 0 {
		return Move{}, why
	}
	asker.Link = v.node(asker.Name).Link
	t := target{Node: asker, load: asker.Load}
	_, m, no := p.best(v, pool, t, v.Self.settled(), now)
	return m, no
}
