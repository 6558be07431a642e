package agent

import (
	"slices"
	"strings"
	"time"

	"mosix/balancer"
	"mosix/balancer/budget"
	"mosix/internal/id"
)

// Links holds what a node has measured of the links to other nodes.
type Links map[id.Node]*link

type link struct {
	bandwidth float64 // 0: not measured
	best      float64 // the highest bandwidth of recent probes, which other traffic has disturbed least
	trips     recent  // round trips of probes and of forwarded calls
	pings     recent  // round trips of gossip, which are slower: both agents must first wake up
	at        time.Duration
	holds     time.Duration // how long after at no probe is needed
}

// recent holds the last round trips.
type recent []time.Duration

func (r *recent) add(d time.Duration, most int) {
	*r = append((*r)[max(0, len(*r)+1-most):], min(max(d, 0), time.Second))
}

// low returns the lower quartile. It ignores round trips that were slow only because a node was busy.
func (r recent) low() time.Duration {
	if len(r) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(r))[len(r)/4]
}

const (
	// A measurement holds for firstHold, and four times as long after each probe that confirms it.
	firstHold, lastHold = 5 * time.Second, 10 * time.Minute
	// eagerLinks is how many links a node measures before it has work to give away.
	eagerLinks = 16
	wakeUp     = 500 * time.Microsecond // by which a ping of gossip may be slower than a call
	// leastCarried is the shortest transfer that measures a link, and not the buffers of its sockets.
	leastCarried = 200 * time.Millisecond
)

// unmeasured is assumed for a link until it is measured. In doubt a process stays.
var unmeasured = balancer.Link{RoundTrip: 20 * time.Millisecond, Bandwidth: 1 << 20}

func (ls Links) of(node id.Node) *link {
	if ls[node] == nil {
		ls[node] = &link{}
	}
	return ls[node]
}

// Measured returns the link to a node. A field is 0 if it was not measured.
func (ls Links) Measured(node id.Node) balancer.Link {
	l := ls[node]
	if l == nil {
		return balancer.Link{}
	}
	out := balancer.Link{RoundTrip: l.trips.low(), Bandwidth: l.bandwidth}
	if len(l.pings) > 1 || len(l.trips) == 0 {
		out.RoundTrip = max(out.RoundTrip, l.pings.low()-wakeUp)
	}
	return out
}

// Own returns the bandwidth of this node's own link, which is that to its fastest neighbour, or 0.
func (ls Links) Own() (bandwidth float64) {
	for _, l := range ls {
		bandwidth = max(bandwidth, l.bandwidth, l.best)
	}
	return bandwidth
}

// To returns the link by which moves and calls to a node are priced.
func (ls Links) To(node id.Node) balancer.Link {
	l := ls.Measured(node)
	if l.Bandwidth == 0 {
		l.RoundTrip, l.Bandwidth = max(l.RoundTrip, unmeasured.RoundTrip), unmeasured.Bandwidth
	}
	return l
}

// Pinged records a round trip of gossip. If it differs much from the known one, the link may have
// changed, as when a laptop leaves its dock.
func (ls Links) Pinged(node id.Node, took time.Duration) {
	l := ls.of(node)
	l.pings.add(took, 2)
	if known := l.trips.low(); len(l.pings) > 1 && l.pings.low() > 2*known+2*wakeUp || took < known/2 {
		l.holds = min(l.holds, firstHold)
	}
}

// Called records the round trip of a guest's call, in either direction.
func (ls Links) Called(node id.Node, roundTrip time.Duration) { ls.of(node).trips.add(roundTrip, 16) }

// Probed records the result of a probe, which is the zero Link after a failure.
func (ls Links) Probed(node id.Node, got balancer.Link, now time.Duration) {
	l := ls.of(node)
	if l.at, l.holds = now, min(max(4*l.holds, firstHold), lastHold); got.Bandwidth <= 0 {
		return
	}
	if got.Bandwidth > 2*l.bandwidth || got.Bandwidth < l.bandwidth/2 {
		l.holds = firstHold
	}
	l.best = max(got.Bandwidth, 0.95*l.best)
	if got.Bandwidth < l.best/4 { // it is another link
		l.best = got.Bandwidth
	}
	l.bandwidth, l.trips, l.pings = got.Bandwidth, recent{got.RoundTrip}, nil
}

// Carried records a transfer that has kept the link busy. It cannot raise the bandwidth above that of probes,
// because the sender may have paused between its writes.
func (ls Links) Carried(node id.Node, bytes uint64, took time.Duration) {
	if took < leastCarried {
		return
	}
	l, rate := ls.of(node), float64(bytes)/took.Seconds()
	if rate < l.bandwidth/2 {
		l.holds = min(l.holds, firstHold)
	}
	if l.bandwidth > 0 {
		rate = min(rate, max(l.best, l.bandwidth))
	}
	l.bandwidth = rate
}

// Due returns the node whose link should be probed now, or "". An idle cluster sends no probes after
// the first ones. A busy node probes the nodes that could take its work, the emptiest first.
func (ls Links) Due(v balancer.View, now time.Duration) (due id.Node) {
	known, least := 0, 0.0
	for _, l := range ls {
		if l.holds > 0 {
			known++
		}
	}
	here := v.Self.Capacity().Slowdown(max(v.Self.True, v.Self.Now))
	moves := slices.ContainsFunc(v.Attempts, func(a balancer.Attempt) bool { return a.Outcome == balancer.Pending })
	copies := v.Budget.In > budget.Share/2
	for i := range v.Nodes {
		n, l := &v.Nodes[i], ls[v.Nodes[i].Name]
		there := n.Capacity().Slowdown(n.Load + n.Capacity().Of(1))
		wanted := n.Unfit == "" && there < here
		switch {
		case n.Unfit != "" && !strings.HasPrefix(n.Unfit, Closed), l != nil && l.holds > 0 && now-l.at < l.holds:
		case moves && l != nil && l.bandwidth > 0: // the probe would get only a part of the link
		case copies && l != nil && l.bandwidth > ls.Own()/2: // likewise; but a low figure must not last as long as they do
		case !wanted && (known >= eagerLinks || l != nil && l.bandwidth > 0):
		case due == "" || there < least:
			due, least = n.Name, there
		}
	}
	return due
}
