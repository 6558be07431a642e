package node

import (
	"slices"
	"time"

	"mosix/internal/id"
)

// Measured traffic between guests and their homes: the duration of a forwarded call between two
// nodes, and how long a guest waits for its home.

// price is the duration of a forwarded call between this node and another: the lower quartile of
// the last 16 calls. The quartile ignores calls that were slow only because a node was busy with
// other work.
type price struct {
	last [16]time.Duration
	n    int
}

func (p *price) add(d time.Duration) {
	p.last[p.n%len(p.last)] = d
	p.n++
}

func (p *price) value() time.Duration {
	known := slices.Clone(p.last[:min(p.n, len(p.last))])
	slices.Sort(known)
	return known[len(known)/4]
}

// Limits for a measured price.
const (
	priceLeast = 10 * time.Microsecond
	priceMost  = time.Second
)

// learnCallCost records how long a call to or from another node took.
func (b *balance) learnCallCost(by id.Node, took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.prices[by]
	if p == nil {
		p = &price{}
		b.prices[by] = p
	}
	p.add(min(max(took, priceLeast), priceMost))
}

// priceTo returns the time of a call between this node and another one, or callCost if it is not
// known.
func (b *balance) priceTo(node id.Node) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.prices[node]; p != nil {
		return p.value()
	}
	return callCost
}

// anyPrice estimates the duration of a call to a node that is not chosen yet: the median of the
// known prices. One distant node, or one that reports false times, hardly changes the median.
func (b *balance) anyPrice() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.prices) == 0 {
		return callCost
	}
	var known []time.Duration
	for _, p := range b.prices {
		known = append(known, p.value())
	}
	slices.Sort(known)
	return known[len(known)/2]
}
