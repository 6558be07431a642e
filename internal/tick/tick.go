// Package tick aligns the timers of an agent's periodic work, so that an idle agent seldom wakes
// up. Its one invariant: timers with about the same deadline fire at the same moment, called a
// tick.
package tick

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

// far is the longest wait that is aligned to a tick. Longer waits are too rare to matter.
const far = time.Minute

// Ticker has the times at which the agent does its periodic work. They are one period apart, with
// ±10 % of jitter, so that different agents do not synchronize.
type Ticker struct {
	period time.Duration
	began  time.Time

	mu   sync.Mutex
	next []time.Duration // the coming ticks, as time since began; never empty
}

// New returns a Ticker whose first tick comes at a random time within the first period.
func New(period time.Duration) *Ticker {
	return &Ticker{period: period, began: time.Now(), next: []time.Duration{time.Duration(rand.Float64() * float64(period))}}
}

// After is like time.After, but waits for the tick that is nearest to d from now. It waits for
// exactly d if b is nil, or if d is shorter than a period or longer than a minute.
func (b *Ticker) After(d time.Duration) <-chan time.Time {
	if b == nil || d < b.period || d > far {
		return time.After(d)
	}
	now := time.Since(b.began)
	return time.After(b.nearest(now, d) - now)
}

// Sleep waits like After. It returns false if ctx ends first.
func (b *Ticker) Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-b.After(d):
		return true
	}
}

// nearest returns the future tick that is nearest to now + d. Times count from b.began.
func (b *Ticker) nearest(now, d time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.next[0] <= now {
		b.growLocked()
		b.next = b.next[1:]
	}
	for i := 0; ; i++ {
		if i+1 == len(b.next) {
			b.growLocked()
		}
		if at := now + d; b.next[i+1] > at && b.next[i+1]-at >= at-b.next[i] {
			return b.next[i]
		}
	}
}

func (b *Ticker) growLocked() {
	last := b.next[len(b.next)-1]
	b.next = append(b.next, last+time.Duration((0.9+0.2*rand.Float64())*float64(b.period)))
}
