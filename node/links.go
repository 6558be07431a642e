package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/internal/id"
)

// links lets goroutines share what this node knows about the links to other nodes.
type links struct {
	probing sync.Mutex // held while links are probed

	mu    sync.Mutex
	known agent.Links
}

func (l *links) with(f func(agent.Links)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(l.known)
}

// To implements ferry.Links.
func (l *links) To(node id.Node) (to balancer.Link) {
	l.with(func(k agent.Links) { to = k.Measured(node) })
	return to
}

func (l *links) own() (bandwidth float64) {
	l.with(func(k agent.Links) { bandwidth = k.Own() })
	return bandwidth
}

// Carried implements ferry.Links.
func (l *links) Carried(to id.Node, bytes uint64, took time.Duration) {
	l.with(func(k agent.Links) { k.Carried(to, bytes, took) })
}

func (l *links) pinged(node id.Node, took time.Duration) {
	l.with(func(k agent.Links) { k.Pinged(node, took) })
}

func (l *links) called(node id.Node, roundTrip time.Duration) {
	l.with(func(k agent.Links) { k.Called(node, roundTrip) })
}

// price sets the links of nodes for the policy.
func (l *links) price(nodes []balancer.Node) {
	l.with(func(k agent.Links) {
		for i := range nodes {
			nodes[i].Link = k.To(nodes[i].Name)
		}
	})
}

// probesTime is the time after which a period begins no further probe.
const probesTime = 500 * time.Millisecond

// probeLinks probes the links that are due in the view v, one after the other.
func (cl *cluster) probeLinks(ctx context.Context, v balancer.View) {
	if !cl.links.probing.TryLock() {
		return
	}
	defer cl.links.probing.Unlock()
	for began := time.Now(); time.Since(began) < probesTime && ctx.Err() == nil; {
		var to id.Node
		cl.links.with(func(k agent.Links) { to = k.Due(v, now()) })
		if to == "" {
			return
		}
		got, err := cl.probe(ctx, to)
		cl.log.Debug("probed a link", "to", to, "link", got, "err", err)
		cl.links.with(func(k agent.Links) { k.Probed(to, got, now()) })
	}
}

// probe measures the link to a node. A small transfer mostly measures how TCP starts. So a larger
// one follows if the link is fast enough for that.
func (cl *cluster) probe(ctx context.Context, to id.Node) (l balancer.Link, err error) {
	const pings, small, large, enough = 5, 256 << 10, 2 << 20, 100 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for _, bytes := range []uint64{small, large} {
		got, err := cl.measure(ctx, to, linkOrder{Pings: pings, Bytes: bytes})
		if err != nil {
			return balancer.Link{}, err
		}
		slices.Sort(got.RoundTripsUS)
		l.RoundTrip = time.Duration(got.RoundTripsUS[pings/4] * 1e3)
		took := time.Duration(got.StreamMS * 1e6)
		// The last round trip brings only the confirmation, and TCP's start takes two more.
		if l.Bandwidth = float64(bytes) / max(took-3*l.RoundTrip, took/3, time.Microsecond).Seconds(); took > enough {
			break
		}
	}
	return l, nil
}
