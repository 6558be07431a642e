package shadow

import (
	"testing"
	"time"
)

// TestAllowance uses a lot of CPU time at once, and then waits until some may be used again.
func TestAllowance(t *testing.T) {
	now := time.Now()
	var a allowance
	for i, step := range []struct {
		after, used time.Duration
		left        bool
	}{
		{0, 0, true},
		{100 * time.Millisecond, 90 * time.Millisecond, true},
		{100 * time.Millisecond, 90 * time.Millisecond, false},
		{200 * time.Millisecond, 0, false},
		{100 * time.Millisecond, 0, true},
		{time.Hour, 99 * time.Millisecond, true}, // it does not grow without end
		{0, 2 * time.Millisecond, false},
	} {
		now = now.Add(step.after)
		if got := a.spend(step.used, now, 0.25); got != step.left {
			t.Errorf("step %d: %v, want %v; empty in %v", i, got, step.left, started.Add(time.Duration(a.empty.Load())).Sub(now))
		}
	}
}
