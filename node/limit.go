package node

import (
	"fmt"
	"slices"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/balancer/budget"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/home"
	"mosix/node/sampler"
)

// This file collects the facts from which package budget names the limit of this home.

func (b *balance) homeFacts() budget.Home {
	h := budget.Home{Use: b.home.Use(), Flow: b.home.Flow(), Bandwidth: b.links.own(), CopiesOnDisk: b.home.HasCopiesOnDisk()}
	b.mu.Lock()
	defer b.mu.Unlock()
	h.CPUs = b.snap.CPUs
	h.Full = b.snap.Load*b.snap.Speed*h.CPUs+h.Use.Agent >= h.CPUs
	h.MovesFill = b.turns.FillLink()
	return h
}

// Limit implements control.Limited.
func (cs *commands) Limit() *api.Limit {
	limit, why := cs.balance.homeFacts().Limit()
	if limit == budget.NoLimit {
		return nil
	}
	return &api.Limit{Node: cs.name, What: string(limit), Text: fmt.Sprintf("%s is at its limit as a home: %s.", cs.name, why)}
}

// adviseWidth returns the advice of st, if more workers would really spread. The load in st falls
// slowly, so processes must also be busy now. One process with many threads is not a set of workers.
func (cs *commands) adviseWidth(st api.Status) *api.Widen {
	advice := st.AdviseWidth()
	if advice == nil || cs.current().Policy == "none" {
		return nil
	}
	v := cs.balance.recentView()
	workers := 0
	for _, c := range v.Processes {
		if isWorker(c) {
			workers++
		}
	}
	if float64(2*workers) <= st.Self().CPUs {
		return nil
	}
	return advice
}

// isWorker reports whether c is busy, and only the policy keeps it at home.
func isWorker(c balancer.Candidate) bool { return c.Unmovable == "" && c.ReadyLast > 0.5 }

func isFreeToLeave(v balancer.View, p id.Process) bool {
	return slices.ContainsFunc(v.Processes, func(c balancer.Candidate) bool { return c.Process == p && isWorker(c) })
}

// advice returns what holds the process p back, or nil. mayLeave says that the balancer considers it.
func (b *balance) advice(v balancer.View, p id.Process, mayLeave bool) *api.Advice {
	h := b.homeFacts()
	s, _ := b.home.State(p)
	x := budget.Process{Away: s.Where != "", Optional: b.rules.For(p).MayUnprotect(), Flow: b.home.FlowOf(p)}
	x.CopyPart = x.Flow.CopyPart(h.Bandwidth, b.links.To(lastHost(s)).Call())
	switch {
	case x.Away:
		x.Optional = x.Optional && !s.Copy.At.IsZero()
		x.Waits, x.Bytes = s.Traffic.Talk, s.Traffic.Resident
		x.HostCPUs = shareOfHost(v, s.Where, min(b.home.Away(s.Where), h.Use.Busy))
	case mayLeave && !s.Moving:
		c, ok := b.withoutHistory(&v, p, s)
		if !ok {
			return nil
		}
		x.Waits = c.Talk
		x.Speedup = balancer.SpeedupUnprotected(b.policy(), v, c, h, x, now(), b.random())
	default:
		return nil
	}
	text, helps := h.Advice(x)
	if text == "" {
		return nil
	}
	return &api.Advice{Text: text, ProtectOffHelps: helps}
}

// shareOfHost returns the processors for each of so many guests of a host, or 0 if v lacks that host.
func shareOfHost(v balancer.View, host id.Node, guests int) float64 {
	for _, x := range v.Nodes {
		if x.Name == host {
			return x.CPUs / float64(max(guests, 1))
		}
	}
	return 0
}

// lastHost returns the node on which a process runs as a guest, or that it has left last.
func lastHost(s home.State) (host id.Node) {
	if s.Where != "" {
		return s.Where
	}
	var latest time.Time
	for node, at := range s.Left {
		if at.After(latest) {
			host, latest = node, at
		}
	}
	return host
}

// withoutHistory describes a busy process at home without the holds that follow a return. A new run has none of them.
func (b *balance) withoutHistory(v *balancer.View, p id.Process, s home.State) (c balancer.Candidate, ok bool) {
	busy := b.processes()
	at := slices.IndexFunc(busy, func(x sampler.Process) bool { return b.processOf(x) == p })
	if at < 0 {
		return c, false
	}
	c = b.candidate(v, busy[at])
	waits := c.Talk
	standing := b.standing(p, s)
	standing.Account, standing.Left = agent.Account{}, nil
	standing.Describe(&c, v, b.homeTalk(p, busy[at]), checks{b, v, p, busy[at]})
	c.Talk, c.Residency = waits, busy[at].Age
	return c, true
}
