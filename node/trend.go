package node

import (
	"math"
	"slices"
	"sync"
	"time"

	"mosix/node/api"
	"mosix/node/control"
)

// A trend covers five minutes.
const (
	trendStep  = 3 * time.Second
	trendSteps = 101
)

var _ control.Trending = (*Node)(nil)

// trend keeps the recent load of this node for the live page. Each node keeps only its own, because
// gossip brings a node the loads of at most 63 others.
type trend struct {
	mu      sync.Mutex
	percent []int // the mean of each step, oldest first
	step    int64 // number of the last step on the monotonic clock
	sum     float64
	samples int // in the last step
}

// add enters the load since the previous call, in ready threads per processor.
func (t *trend) add(now time.Duration, busy float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	step := int64(now / trendStep)
	begun := int(min(step-t.step, trendSteps))
	if t.percent == nil {
		begun = 1
	}
	if begun > 0 {
		t.percent = append(t.percent, slices.Repeat([]int{int(math.Round(100 * busy))}, begun)...)
		t.percent = t.percent[max(len(t.percent)-trendSteps, 0):]
		t.step, t.sum, t.samples = step, 0, 0
	}
	t.sum, t.samples = t.sum+busy, t.samples+1
	t.percent[len(t.percent)-1] = int(math.Round(100 * t.sum / float64(t.samples)))
}

func (t *trend) values() []int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return append([]int{}, t.percent...)
}

// sampleTrend passes the latest load of this node to n.trend.
func (n *Node) sampleTrend() {
	b := &n.balance
	b.mu.Lock()
	ready, cpus := b.snap.Ready, b.snap.CPUs
	b.mu.Unlock()
	if cpus > 0 { // a sample has succeeded
		n.trend.add(now(), ready/cpus)
	}
}

// Trend implements control.Trending.
func (n *Node) Trend() api.Trend {
	cpus, _ := n.balance.capacity()
	return api.Trend{Node: n.name, CPUs: cpus, StepSeconds: trendStep.Seconds(), BusyPercent: n.trend.values()}
}
