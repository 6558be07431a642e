package sim

import (
	"slices"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/balancer/budget"
	"mosix/internal/id"
)

// This file drives the policy and the budget of an office, as package node does.

// The workers are alike, so a policy sees only a sample of them. That keeps large runs short.
const (
	mostCandidates = 128
	mostGifts      = 8 // for the request of an idle node
)

// sample returns at most count neighbouring elements of all.
func sample[T *worker | balancer.Candidate](c *cluster, all []T, count int) []T {
	if len(all) <= count {
		return all
	}
	first := min(max(c.rng.IntN(len(all)+count)-count, 0), len(all)-count)
	return all[first : first+count]
}

func (o *office) period(d *desk) {
	c := o.c
	o.measure(d)
	c.announce(d.node)
	v := o.view(d)
	d.candidates = nil
	for _, w := range sample(c, d.workers, mostCandidates) {
		d.candidates = append(d.candidates, w.candidate(&v))
	}
	o.decide(d, v)
	c.probe(d.node, v)
	o.pull(d, v)
	if d == o.home {
		o.lookForYoung(true)
		return
	}
	for _, w := range d.workers {
		w.visit.copyIfDue()
	}
}

// measure ends a period of d.
func (o *office) measure(d *desk) {
	now := o.c.now
	span := max(now-d.sampled, 1)
	d.cores.advance()
	d.ready, d.cores.ready, d.sampled = d.cores.ready, 0, now
	d.agent.Measure(o.c.measure(d.node, span), now)
	for _, w := range d.workers {
		w.countReady()
		w.readyLast = min((w.ready-w.readyBefore).Seconds()/span.Seconds(), 1)
		w.readyBefore = w.ready
		w.talk.Look(w.did, duration(w.done()), now)
	}
	if o.AgentCPUs == 0 {
		d.yieldToAgent(span)
	}
	watched := len(d.workers)
	if d == o.home {
		watched = len(o.workers)
		o.bandwidth = d.links.Own()
		o.book.Close(duration(d.spent-o.billed), o.bandwidth, now)
		o.billed = d.spent
		o.alert = d.ready/span.Seconds() > d.capacity.CPUs-0.5
	}
	d.spend(upkeep*float64(watched), func() {})
}

// view returns the input of the policy of d, without processes. The next call overwrites its Nodes.
func (o *office) view(d *desk) balancer.View {
	v := d.agent.View("", o.c.others(d.node), o.c.now)
	v.MaxFreeze = maxFreeze
	if d == o.home {
		v.Budget = o.book.Use()
	}
	return v
}

func (w *worker) candidate(v *balancer.View) balancer.Candidate {
	o := w.o
	k := balancer.Candidate{Process: w.id, CPU: duration(w.done()), Ready: w.ready, ReadyLast: w.readyLast, Bytes: uint64(w.size()),
		Residency: o.c.now - w.arrived, Written: w.writes.Recent(o.date())}
	if w.visit == nil {
		k.Charged = w.costOfKind()
		w.standing().Describe(&k, v, &w.talk, checks{o.home.node, &k, w.exposure()})
		return k
	}
	k.Left = []balancer.Departure{{Node: o.home.name, Ago: k.Residency}}
	k.Talk, k.Sends, k.Waited = w.talk.Share(o.c.link(w.at.node, o.home.node)), w.talk.Sends, w.talk.Waited
	k.Charged, k.Fellows = budget.Cost{CPU: w.did.Charged}, max(o.book.Use().Busy-1, 0)
	k.Protection = balancer.Protection{On: o.Protect, Bytes: k.Bytes}
	return k
}

func (w *worker) costOfKind() budget.Cost {
	return w.o.book.CostOfKind(w.o.births.KindOf(w.id), w.o.c.now)
}

func (w *worker) standing() agent.Standing {
	s := agent.Standing{Moving: w.moving, Away: w.visit != nil, Moves: len(w.gone), Account: w.account}
	for _, d := range w.gone {
		s.Left = append(s.Left, balancer.Departure{Node: d.from.name, Ago: w.o.c.now - d.at})
	}
	return s
}

func (w *worker) exposure() agent.Exposure {
	e := agent.Exposure{On: w.o.Protect, Private: uint64(w.size())}
	switch w.o.Job {
	case PoolJob:
		e.SharesInput = true
		e.Holds("pipe:[1]", true, true)
	case LogJob, QueueJob:
		e.Holds("/log", false, true)
	}
	return e
}

// decide starts the moves that the policy of d wants, as far as they get a turn.
func (o *office) decide(d *desk, v balancer.View) {
	v.Processes = d.candidates
	for _, m := range d.policy.Decide(v, o.c.now, d.rng).Moves {
		if x, ok := o.start(d, m); ok {
			o.consult(d, m, x)
		}
	}
}

// start begins an attempt to leave d, unless m is out of date or gets no turn.
func (o *office) start(d *desk, m balancer.Move) (x balancer.Attempt, ok bool) {
	w, now := o.worker(m.Process), o.c.now
	if w.at != d || w.moving || d.agent.IsLeaving(w.id) {
		return x, false
	}
	if d == o.home {
		size := o.linkTime(float64(m.Offer.Bytes))
		if !o.moves.Admits(size, m.Offer.Birth, now) {
			return x, false
		}
		if m.Offer.Birth {
			o.moves.Young(size, now)
			o.copies.Young(now)
		}
		o.moves.Begin(w.id, size, now)
	}
	return d.agent.Start(m, now), true
}

// consult moves a worker to the best node of m.Ask that accepts it.
func (o *office) consult(d *desk, m balancer.Move, x balancer.Attempt) {
	ask := m.Ask
	if len(ask) == 0 {
		ask, m.Offer.Explicit = []id.Node{m.To}, m.Must
	}
	o.c.ask(d.node, ask, m.Offer, func(told []balancer.Told) {
		best := balancer.Choose(told)
		if best < 0 {
			o.end(d, x, balancer.Refused, 0)
			return
		}
		x.To = told[best].Node
		o.c.giveUp(m.Process, told, x.To)
		o.act(d, m, x)
	})
}

// act moves a worker to x.To, which has reserved a place.
func (o *office) act(d *desk, m balancer.Move, x balancer.Attempt) {
	w, to := o.worker(m.Process), o.desk(x.To)
	refusal, _ := w.standing().Refuses(agent.Pass{To: x.To})
	if refusal != "" && d != o.home && to != o.home {
		to.agent.Cancel(w.id)
		o.end(d, x, balancer.Refused, 0)
		return
	}
	w.travel(m, to, func(moved bool, bytes float64) {
		if moved {
			to.agent.Landed(w.id, o.c.now)
			o.end(d, x, balancer.Moved, bytes)
		} else {
			to.agent.Cancel(w.id)
			o.end(d, x, balancer.Failed, 0)
		}
	})
}

// end ends the attempt x, and gives its turn away.
func (o *office) end(d *desk, x balancer.Attempt, outcome balancer.Outcome, bytes float64) {
	if d != o.home || !d.agent.Teaches(d.links.To(x.To)) {
		bytes = 0
	}
	x.Outcome = outcome
	d.agent.End(x, o.c.now, uint64(bytes), o.c.now-x.At)
	d.candidates = slices.DeleteFunc(d.candidates, func(k balancer.Candidate) bool { return k.Process == x.Process })
	if d == o.home && o.moves.End(x.Process) {
		o.decide(d, o.view(d))
	}
}

// pull lets an idle node ask for work.
func (o *office) pull(d *desk, v balancer.View) {
	now := o.c.now
	var gifts []balancer.Move
	for _, name := range d.agent.Pull(v, now, d.rng) {
		if m, ok := o.gift(o.desk(name), v.Self, now); ok {
			gifts = append(gifts, m)
		}
	}
	best := d.agent.Take(gifts, now)
	if best < 0 {
		return
	}
	m := gifts[best]
	from := o.desk(m.Offer.From)
	if x, ok := o.start(from, m); ok {
		o.act(from, m, x)
	} else {
		d.agent.Cancel(m.Process)
	}
}

// gift returns the move that d offers to an idle node.
func (o *office) gift(d *desk, asker balancer.Node, now time.Duration) (m balancer.Move, ok bool) {
	if d == o.home && !o.moves.HasTurn() {
		return m, false
	}
	v := o.view(d)
	v.Processes = sample(o.c, d.candidates, mostGifts)
	m, no := d.agent.Offer(v, asker, now, d.rng)
	return m, no == ""
}
