// Package beat lets the periodic work of an agent happen together, so that an idle agent wakes up
// seldom. Its one invariant: timers with about the same end fire at the same beat.
package beat

import (
	"math/rand/v2"
	"sync"
	"time"
)

// far is the longest wait that ends with a beat. Longer ones are too rare to matter.
const far = time.Minute

// Beat has the times at which the agent does its periodic work: once per period, ±10 %, so that
// different agents do not keep in step.
type Beat struct {
	period time.Duration
	began  time.Time

	mu   sync.Mutex
	next []time.Duration // the coming beats, as time since began; never empty
}

// New returns a Beat whose first beat comes after a part of the first period.
func New(period time.Duration) *Beat {
	return &Beat{period: period, began: time.Now(), next: []time.Duration{time.Duration(rand.Float64() * float64(period))}}
}

// After is like time.After, but waits for the beat that is nearest to d from now. If d is shorter
// than a period, or if b is nil, it waits for exactly d.
func (b *Beat) After(d time.Duration) <-chan time.Time {
	if b == nil || d < b.period || d > far {
		return time.After(d)
	}
	now := time.Since(b.began)
	return time.After(b.nearest(now, d) - now)
}

// nearest returns the time of the beat after now that is nearest to now + d.
func (b *Beat) nearest(now, d time.Duration) time.Duration {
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

func (b *Beat) growLocked() {
	last := b.next[len(b.next)-1]
	b.next = append(b.next, last+time.Duration((0.9+0.2*rand.Float64())*float64(b.period)))
}
