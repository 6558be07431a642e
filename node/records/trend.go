package records

import (
	"math"
	"slices"
	"sync"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

// A trend covers five minutes.
const (
	trendStep  = 3 * time.Second
	trendSteps = 101
)

// Trend keeps the recent load of this node for the live page. Each node keeps only its own, because
// gossip brings a node the loads of at most 63 others.
type Trend struct {
	mu      sync.Mutex
	percent []int // the mean of each step, oldest first
	step    int64 // number of the last step on the monotonic clock
	sum     float64
	samples int // in the last step
}

// Add enters the load since the previous call, in ready threads per processor.
func (t *Trend) Add(now time.Duration, busy float64) {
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

// Report returns the curve of a node with this many processors.
func (t *Trend) Report(node id.Node, cpus float64) api.Trend {
	t.mu.Lock()
	defer t.mu.Unlock()
	return api.Trend{Node: node, CPUs: cpus, StepSeconds: trendStep.Seconds(), BusyPercent: append([]int{}, t.percent...)}
}
