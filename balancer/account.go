package balancer

import (
	"cmp"
	"fmt"
	"time"

	"mosix/balancer/budget"
)

// This file weighs what a guest gives its home against what it costs there.

const (
	// leastLost is the time that a guest must have lost. Most programs wait for home briefly when they start.
	leastLost = 500 * time.Millisecond
	// idleMargin replaces Stability for a return to an idle processor, which no error of measurement can reverse.
	idleMargin = 0.2
	// dearest is the highest budget.Cost.CPU with which a process leaves a full home. It returns above 1.
	dearest = 0.8
	// dearestGuess replaces dearest for an estimate, which sees only a part of the calls. A pool hardly gains from
	// about 0.5 on, and its estimate varies by a third from one look to the next.
	dearestGuess = 0.35
	// slightLink is a budget.Cost.Link with which a process leaves although the link is short.
	slightLink = 0.005
	// Any process may end right after its move. So a move that holds up all work at home for more than slightDelay
	// waits until the process has run for proofFactor times that delay.
	slightDelay, proofFactor = 500 * time.Millisecond, 40

	// firstMove is the further CPU time of home for the first move of a program: it examines and sends the code, and fills its
	// caches. The fewer processors home has, the more that delays a job. A stream of brief processes risks it when it has
	// run for streamFactor times that delay.
	firstMove, streamFactor = 400 * time.Millisecond, 100
)

// venture describes a process that would leave its home.
type venture struct {
	cost     budget.Cost   // of others of its kind
	copies   Protection    // what it needs as a guest
	life     time.Duration // the CPU time that it is expected to have ahead
	ready    time.Duration // how long it has been computing, by the clock
	stream   time.Duration // see Birth.Stream
	asked    bool          // see Birth.Asked
	bytes    uint64        // that its move sends
	compared uint64        // see Birth.Libraries
}

// tooDear returns why a process would not relieve this node, its home, or "". n is the load here.
func (v View) tooDear(x venture, n float64) string {
	if v.Budget.LinkIsShort() && x.cost.Link > slightLink {
		return fmt.Sprintf("guests fill the link of this node, and each further one of its kind would need %.1f%% of it", 100*x.cost.Link)
	}
	if v.Self.freeProcessors(n) > 0 {
		return ""
	}
	if x.cost.CPU > dearest {
		return fmt.Sprintf("others of its kind have cost this node %.1f s of CPU time for each second that they computed elsewhere", x.cost.CPU)
	}
	if v.Budget.Scale*x.copies.burden() > dearestGuess {
		return x.copies.tooOften()
	}
	if v.Budget.Allowed >= v.Self.CPUs+1 { // the agent moves it on a processor that programs do not use
		return ""
	}
	return v.tooRisky(x)
}

// tooRisky returns why the move itself could take more from the programs of this full node than it gives, or "".
func (v View) tooRisky(x venture) string {
	move := v.Budget.Scale * budget.Events{Moves: 1, Moved: float64(x.bytes)}.Price()
	if x.life.Seconds() < 2*move {
		return fmt.Sprintf("its move would cost this node %.2f s of CPU time, and is expected to take away only %.2f s", move, x.life.Seconds())
	}
	compared := x.compared / 4 // to compare a byte costs a quarter as much as to move it
	first := v.delayBy(firstMove + budget.Stake(compared))
	unproven := x.stream < streamFactor*first && (x.stream > 0 || x.cost == budget.Cost{})
	if unproven && !x.asked && x.life.Seconds() < 2*(move+first.Seconds()) {
		return fmt.Sprintf("it is expected to end after %.2f s more of CPU time, which is too soon to pay for the first move of its kind", x.life.Seconds())
	}
	delay := v.delayBy(budget.Stake(x.bytes + compared))
	proof := proofFactor * delay
	if delay > slightDelay && x.ready < proof {
		return fmt.Sprintf("its move would take %.1f s of all processors here, which is too much to risk before it has run for %.0f s", delay.Seconds(), proof.Seconds())
	}
	return ""
}

// delayBy returns how long work of the agent with this list price holds up all programs of this full node.
func (v View) delayBy(price time.Duration) time.Duration {
	return time.Duration(min(v.Budget.Scale, 1) * float64(price) / max(v.Self.CPUs, 1))
}

// freeProcessors returns how many processors of the node are idle at a load.
func (n Node) freeProcessors(load float64) float64 {
	return max(n.CPUs-load*n.Capacity().Value(), 0)
}

// sharedGain returns by how much the gain of all processes exceeds that of the one which leaves the node at a load. The
// ninth process on eight processors gains an eighth, but a whole further processor works.
func (n Node) sharedGain(load float64) float64 {
	surplus := load*n.Capacity().Value() - n.CPUs
	if surplus <= 0 {
		return 1
	}
	return max(n.CPUs/max(surplus, 1), 1)
}

// slowdownAtHome returns the slowdown above which the guest c is better off at its home. What it takes from other
// processes there is no gain. But it has a right to the share that it would have if none had left.
func slowdownAtHome(c Candidate, home Node) float64 {
	capacity := home.Capacity()
	joined := capacity.Slowdown(home.Load + capacity.Of(weight(c.ReadyLast)))
	allAtHome := capacity.Slowdown(home.Load + capacity.Of(float64(c.Fellows)+weight(c.ReadyLast)))
	onIdleTime := capacity.Alone() * min(cmp.Or(home.CPUs, 1), 1) / home.freeProcessors(home.Load)
	return max(joined, min(allAtHome, onIdleTime))
}

// returns lists the moves of guests that cost their homes more than they give.
func (p Default) returns(v View, now time.Duration) (moves []Move) {
	for _, c := range v.Processes {
		if c.Process.Home == v.Self.Name || c.Waited < leastLost || p.held(v, c, now) != "" {
			continue
		}
		if m, ok := p.returnOf(v, c, now); ok {
			moves = append(moves, m)
		}
	}
	return moves
}

// returnOf decides about the guest c. The length of a bad phase is not known. So a guest goes home when it has lost as
// much time as the moves home and away again take. That is at most twice as bad as the best choice (Karlin and
// others 1988).
func (p Default) returnOf(v View, c Candidate, now time.Duration) (m Move, ok bool) {
	home := v.node(c.Process.Home)
	cost := v.cost(c, home)
	if home.Name == "" || noRoom(home, c.needs(home)) != "" {
		return m, false
	}
	g := gain(v.Self, v.Self.Mean, home, home.Load, c.ReadyLast)
	waiting := max(c.Talk, c.Charged.CPU) // Talk lacks the time that its calls take at home
	here, there := g.here+waiting, v.Self.local(slowdownAtHome(c, home))
	lost := time.Duration(float64(c.Waited) * min((here-there)/max(waiting, 1e-3), 1))
	needed := g.needed
	if there < v.Self.local(home.Capacity().Alone())+idleMargin {
		needed = min(needed, idleMargin)
	}
	m = Move{Process: c.Process, To: home.Name, Gain: here - there, Cost: cost, Must: true,
		Offer: Offer{Process: c.Process, From: v.Self.Name, Load: v.Self.standard(here + g.needed - needed), CPUs: v.Self.CPUs, Speed: v.Self.Speed, Ready: c.ReadyLast, Bytes: c.needs(home)}}
	ask, waits := p.asksHome(v, c, home, now)
	switch {
	case waits:
		return m, false
	case c.Charged.CPU > 1 && c.Waited >= 2*cost:
		m.Reason = fmt.Sprintf("it costs its home %.1f s of CPU time for each second that it computes here", c.Charged.CPU)
		return m, true
	case m.Gain > needed && lost >= 2*cost:
		m.Ask = ask // other hosts may see the same idle home
		m.Reason = fmt.Sprintf("it waits for its home %.1f s per second of CPU time; slowdown %.2f here, %.2f at home; it has lost %.1f s, and the move takes %.1f s",
			waiting, here, there, lost.Seconds(), cost.Seconds())
		return m, true
	}
	return m, false
}

// asksHome returns the nodes to ask before the guest c moves, and whether c must still wait after a refusal.
// A closed home refuses every offer. So c moves without asking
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
