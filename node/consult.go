package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/host"
)

// Requests between agents before a move. They ask whether a node would accept a process, and which
// process a busy node would give to an idle node.

// Requests to another agent; each is answered in JSON.
const (
	opOffer  = "offer"  // carries request.Offer. Answer: balancer.Answer; if OK, room is reserved
	opCancel = "cancel" // carries request.Process. Answer: {}; frees the reservation
	opWant   = "want"   // carries request.Asker, an idle node. Answer: gift
	opGive   = "give"   // asks to be sent request.Process. Answer: api.MigrateResult
)

// gift is the process that a busy node would send to an idle one.
type gift struct {
	Move *balancer.Move `json:"move,omitempty"`
	Why  string         `json:"why"` // why there is no move
}

// consultTime is how long an agent may take to answer. A slower agent is too busy to accept a
// process.
const consultTime = time.Second

// consult asks the nodes in m.Ask at the same time and keeps the reservation of the best one. If
// all refuse, it returns "" and their reasons.
func (b *balance) consult(ctx context.Context, m balancer.Move) (to id.Node, why error) {
	told, errs := b.survey(ctx, m.Process, m.Ask, m.Offer)
	best := balancer.Choose(told)
	if best < 0 && m.Must && !m.Offer.Relief && told[0].Answer.Why == "" { // a stranded guest may fill the link
		return m.To, nil
	}
	if best < 0 {
		b.cancelReservations(m.Process, told, "")
		return "", errors.Join(errs...)
	}
	b.cancelReservations(m.Process, told, told[best].Node)
	return told[best].Node, nil
}

// survey asks the nodes in ask concurrently whether they would accept process p. A node that
// accepts has reserved room for p. A node that did not answer in time may also have reserved room.
func (b *balance) survey(ctx context.Context, p id.Process, ask []id.Node, o balancer.Offer) ([]balancer.Told, []error) {
	told := make([]balancer.Told, len(ask))
	errs := make([]error, len(ask))
	var wg sync.WaitGroup
	for i, name := range ask {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, consultTime)
			defer cancel()
			told[i].Node = name
			if errs[i] = b.cluster.ask(ctx, name, request{Op: opOffer, Process: p, Offer: &o}, &told[i].Answer); errs[i] == nil && !told[i].Answer.OK {
				errs[i] = errors.New(told[i].Answer.Why)
			}
		})
	}
	wg.Wait()
	return told, errs
}

// cancelReservations cancels the reservations for p on the nodes in told. The node in the parameter
// to keeps its reservation. It waits for the nodes that have accepted, so that their room is free
// for the next process. An unused reservation expires after a minute in any case.
func (b *balance) cancelReservations(p id.Process, told []balancer.Told, to id.Node) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, name := range agent.Unneeded(told, to) {
		start := b.spawn
		if slices.ContainsFunc(told, func(x balancer.Told) bool { return x.Node == name && x.Answer.OK }) {
			start = wg.Go
		}
		start(func() {
			ctx, cancel := context.WithTimeout(b.ctx, consultTime)
			defer cancel()
			_ = b.cluster.ask(ctx, name, request{Op: opCancel, Process: p}, &struct{}{}) // a reservation also expires
		})
	}
}

// onOffer answers whether this node accepts a process from another node. If so, it reserves room.
func (b *balance) onOffer(from id.Node, o balancer.Offer) balancer.Answer {
	o.From, o.Explicit = from, false
	if what, why := b.presence.closed(); why != "" && (what != oldKernel || o.Process.Home != b.name) {
		return balancer.Answer{Why: fmt.Sprintf("%s takes no guests: %s", b.name, why)}
	}
	if why := b.crowded(host.Newcomers{Home: o.Process.Home, Count: 1, Bytes: o.Bytes, Ready: o.Ready}); why != "" && o.Process.Home != b.name {
		return balancer.Answer{Why: fmt.Sprintf("%s takes no more guests like it: %s", b.name, why)}
	}
	present := b.recount()
	b.mu.Lock()
	defer b.mu.Unlock()
	if why := b.agent.TooLittleFor(o, present); why != "" {
		return balancer.Answer{Why: why}
	}
	b.noticeEndsLocked()
	a := b.agent.Book(o, "", now())
	a.Keeps = b.visits.Has(o.Process)
	return a
}

// cancel frees the reservation for a process.
func (b *balance) cancel(p id.Process) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.agent.Cancel(p)
}

// onWant chooses a process to offer to an idle node.
func (b *balance) onWant(asker balancer.Node) gift {
	if !b.hasTurn() {
		return gift{Why: noTurn}
	}
	v := b.recentView()
	b.mu.Lock()
	defer b.mu.Unlock()
	m, no := b.agent.Offer(v, asker, now(), b.random())
	if no != "" {
		return gift{Why: no}
	}
	return gift{Move: &m}
}

// onGive sends a process to an idle node that wants it.
func (b *balance) onGive(ctx context.Context, to id.Node, p id.Process) api.MigrateResult {
	b.mu.Lock()
	m, why := b.agent.Hand(to, p, now())
	b.mu.Unlock()
	if why != "" {
		return api.MigrateResult{Result: api.ResultRefused, Error: why}
	}
	x, ok := b.start(m)
	if !ok {
		return api.MigrateResult{Result: api.ResultRefused, Error: "it is already being moved, or " + noTurn}
	}
	b.logDecision(m, nil)
	return api.MigrateResult{Result: b.act(ctx, m, x)}
}

// isLeaving reports whether the balancer has started an attempt to move p to another node.
func (b *balance) isLeaving(p id.Process) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.agent.IsLeaving(p)
}

// pull asks other nodes for a process if this node is idle and its policy wants one. It does not
// wait for their answers.
func (b *balance) pull(v balancer.View) {
	b.mu.Lock()
	ask := b.agent.Pull(v, now(), b.random())
	b.mu.Unlock()
	if len(ask) > 0 {
		b.spawn(func() { b.fetch(ask, v.Self) })
	}
}

func (b *balance) fetch(ask []id.Node, self balancer.Node) {
	gifts := make([]gift, len(ask))
	var wg sync.WaitGroup
	for i, name := range ask {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(b.ctx, consultTime)
			defer cancel()
			if err := b.cluster.ask(ctx, name, request{Op: opWant, Asker: &self}, &gifts[i]); err != nil {
				b.log.Debug("a node does not answer when asked for a process to take over", "node", name, "err", err)
			}
		})
	}
	wg.Wait()
	moves := make([]balancer.Move, len(gifts))
	for i, g := range gifts {
		if g.Move != nil {
			moves[i] = *g.Move
		}
	}
	b.mu.Lock()
	b.noticeEndsLocked()
	best := b.agent.Take(moves, now())
	b.mu.Unlock()
	if best < 0 {
		return
	}
	m := moves[best]
	b.log.Info("this node is idle and takes over a process", "process", m.Process, "from", ask[best], "reason", m.Reason)
	ctx, cancel := b.cluster.whileMoving(b.ctx)
	defer cancel()
	var res api.MigrateResult
	if err := b.cluster.ask(ctx, ask[best], request{Op: opGive, Process: m.Process}, &res); err != nil || res.Result != api.ResultMoved {
		b.cancel(m.Process)
		b.log.Info("a move to this idle node failed or was refused", "process", m.Process, "from", ask[best], "result", res.Result, "err", err)
	}
}
