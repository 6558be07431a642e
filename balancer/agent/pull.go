package agent

import (
	"fmt"
	"math/rand/v2"
	"time"

	"mosix/balancer"
	"mosix/internal/id"
)

// offered is a move that was offered to an idle node.
type offered struct {
	move balancer.Move
	at   time.Duration
}

// offerKept is how long an offer to an idle node stays valid.
const offerKept = 5 * time.Second

// Pull returns the nodes to ask for work, or none if this node is not idle. When they have
// answered, the driver must call Take.
func (a *Agent) Pull(v balancer.View, now time.Duration, rng *rand.Rand) []id.Node {
	p, ok := a.policy.(balancer.Puller)
	if !ok || a.pulling {
		return nil
	}
	ask := p.Pull(v, now, rng)
	a.pulling, a.asked = len(ask) > 0, a.meter.True(now)
	return ask
}

// Take chooses one of the moves that other nodes have offered, and reserves a place for the
// process. It returns the index in moves, or -1 if it takes none.
func (a *Agent) Take(moves []balancer.Move, now time.Duration) int {
	a.pulling = false
	best := -1
	for i, m := range moves {
		if m.Process != (id.Process{}) && (best < 0 || m.Gain > moves[best].Gain) {
			best = i
		}
	}
	if best < 0 || a.meter.True(now) > a.asked { // no offer, or the load rose after Pull
		return -1
	}
	m := &moves[best]
	a.meter.Promise(m.Process, m.Offer.Ready, m.Offer.Bytes, now)
	return best
}

// Offer chooses a process for the idle node asker, and remembers the move for Hand. It returns the
// move, or the reason why there is none.
func (a *Agent) Offer(v balancer.View, asker balancer.Node, now time.Duration, rng *rand.Rand) (balancer.Move, string) {
	p, ok := a.policy.(balancer.Puller)
	if !ok {
		return balancer.Move{}, "the policy of this node hands over no processes"
	}
	m, no := p.Give(v, asker, now, rng)
	if no == "" {
		a.offered[asker.Name] = offered{m, now}
	}
	return m, no
}

// Hand returns the move that sends p to the idle node, or the reason for refusing it. The process
// must be the one that Offer last offered to that node, so a node cannot take arbitrary processes.
func (a *Agent) Hand(to id.Node, p id.Process, now time.Duration) (m balancer.Move, why string) {
	o, ok := a.offered[to]
	delete(a.offered, to)
	switch {
	case !ok || o.move.Process != p || now-o.at > offerKept:
		return m, fmt.Sprintf("%v was not offered to %s", p, to)
	case a.IsLeaving(p):
		return m, fmt.Sprintf("%v is already being moved", p)
	}
	return o.move, ""
}
