package balancer

import (
	"math/rand/v2"
	"time"
)

// This file models how forwarded system calls and memory writes affect the decisions.

// wait returns how long the process would wait for its home on a node, in seconds per second of CPU
// time. That includes the price of protection. At home this is 0.
func (c Candidate) wait(on Node) float64 {
	if on.Name == c.Process.Home {
		return 0
	}
	return max(c.Talk, on.Link.Wait(c.Sends)+c.protection(on).PriceOn(on, c.CPU).Total())
}

// rewritten caps the estimate of the memory that a move sends again because the process wrote to
// it. The unit is the size of the process. Precopy ends when more rounds would not help.
const rewritten = 3

// travels returns the bytes that a move of the process sends: its memory, and the pages that it
// writes during the copy.
func (c Candidate) travels(costs Costs) uint64 {
	bytes := c.Bytes - min(c.Files, c.Bytes)
	if costs.Bandwidth <= 0 {
		return bytes
	}
	again := c.Written * float64(bytes) / costs.Bandwidth
	return bytes + uint64(min(again, rewritten*float64(bytes)))
}

// homesickShare is the fraction of its time that a guest must spend waiting for home before
// function homesick sends it home.
const homesickShare = 0.05

// homesick sends a guest home if its system calls wait too long for home. It chooses the guest that
// gains most. Only home helps, because the calls would wait on other nodes too.
func (p Default) homesick(v View, now time.Duration, rng *rand.Rand) (Decision, bool) {
	if slots, _ := p.slots(v); slots <= 0 {
		return Decision{}, false
	}
	var best Move
	for _, c := range v.Processes {
		waits := c.wait(v.Self)
		// waits is per CPU second, and ReadyLast is the fraction of the period spent computing.
		// Their product is the fraction of the period spent waiting for home.
		if waits*c.ReadyLast <= homesickShare || c.Ready < p.MinReady || p.held(v, c, now) != "" {
			continue
		}
		near := View{Self: v.Self, Attempts: v.Attempts, Costs: v.Costs, MaxFreeze: v.MaxFreeze}
		for _, n := range v.Nodes {
			if n.Name == c.Process.Home {
				near.Nodes = append(near.Nodes, n)
			}
		}
		targets, _ := p.targets(recent(near), now, rng)
		if len(targets) == 0 {
			continue
		}
		if m, no := p.judge(v, c, targets[0], v.Self.Mean, now); no == "" && m.Gain > best.Gain {
			m.Ask, m.Offer.Load, m.Offer.Bytes = []NodeID{m.To}, v.Self.Capacity().Slowdown(v.Self.Mean)+waits, c.needs(targets[0].Node)
			best = m
		}
	}
	return Decision{Moves: []Move{best}, Why: "only one process is sent home at a time"}, best.Gain > 0
}
