package sim

import (
	"time"

	"mosix/balancer"
	"mosix/balancer/budget"
	"mosix/balancer/load"
)

// This file has what the workers of an office compete for: processors, agents and links.

const (
	// kernelShare is the CPU time of shadows and network interrupts, for each second of an agent.
	kernelShare = 0.3
	// upkeep is the CPU seconds per period that an agent needs to watch one process.
	upkeep = 0.7e-3
	// pieceTime is the link time of the pieces in which memory travels.
	pieceTime = 10 * time.Millisecond
)

// server shares processors, or one direction of a link, equally among its requests.
type server struct {
	station
	used float64 // seconds of the requests that have ended
}

func newServer(l *loop, width float64) *server {
	s := &server{station: station{loop: l, capacity: load.Capacity{CPUs: width, Speed: 1}}}
	s.ended = func(j *job) {
		s.used += j.work
		j.then()
	}
	return s
}

// serve calls then after so many seconds of service.
func (s *server) serve(seconds float64, then func()) {
	s.add(&job{work: seconds, left: seconds, then: then})
}

// desk is a node of an office.
type desk struct {
	*node
	cores, agentCPUs, in, out *server
	bandwidth                 float64
	workers                   []*worker
	candidates                []balancer.Candidate // of the last period
	spent, spentBefore        float64              // CPU seconds of its agent: until now, and until the last period
}

func (o *office) newDesk(n *node) *desk {
	l, cpus := &o.c.loop, n.capacity.CPUs
	return &desk{node: n, cores: newServer(l, cpus), agentCPUs: newServer(l, cpus), in: newServer(l, 1), out: newServer(l, 1),
		bandwidth: o.Links[n.i%len(o.Links)].Bandwidth}
}

func (o *office) desk(name balancer.NodeID) *desk { return o.desks[o.c.byName[name].i] }

// spend calls then when the agent has used so many CPU seconds.
func (d *desk) spend(seconds float64, then func()) {
	d.agentCPUs.serve(seconds*(1+kernelShare), func() {
		d.spent += seconds
		then()
	})
}

// yieldToAgent leaves the workers those processors that the agent did not need in the last span.
func (d *desk) yieldToAgent(span time.Duration) {
	const leastShare = 0.05
	taken := (d.spent - d.spentBefore) * (1 + kernelShare) / span.Seconds()
	d.spentBefore = d.spent
	d.cores.advance()
	d.cores.capacity.CPUs = max(d.capacity.CPUs-taken, leastShare*d.capacity.CPUs)
	d.cores.replan()
}

// exchange lets the agent of host and then that of home do e, and waits for a round trip.
func (o *office) exchange(host *desk, e budget.Events, then func()) {
	host.spend(e.Price(), func() {
		o.home.spend(e.Price(), func() { o.c.after(o.c.link(host.node, o.home.node).RoundTrip, then) })
	})
}

// stream is memory on its way. Both agents and both links work on each piece at once, so the slowest sets the pace.
type stream struct {
	from, to    *desk
	bytes, sent float64
	price       float64             // CPU seconds of each agent for a byte
	carried     func(bytes float64) // follows each piece
	then        func()              // follows the last piece
	over        bool                // it has ended, or was given up
}

func (s *stream) send() {
	if s.bytes-s.sent < 1 {
		s.over = true
		s.then()
		return
	}
	piece := min(s.bytes-s.sent, pieceTime.Seconds()*min(s.from.bandwidth, s.to.bandwidth))
	stages := 4
	passed := func() {
		stages--
		if stages == 0 && !s.over {
			s.sent += piece
			s.carried(piece)
			s.send()
		}
	}
	s.from.spend(piece*s.price, passed)
	s.from.out.serve(piece/s.from.bandwidth, passed)
	s.to.in.serve(piece/s.to.bandwidth, passed)
	s.to.spend(piece*s.price, passed)
}

// linkTime is budget.LinkTime for the bandwidth that home has measured.
func (o *office) linkTime(bytes float64) time.Duration {
	return budget.LinkTime(uint64(bytes), o.bandwidth)
}
