package cluster

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var load atomic.Int64
		g := gate{runnable: func() (int, error) { return int(load.Load()), nil }, most: 4, pause: time.Second}
		enter := func() {
			if err := g.enter(); err != nil {
				t.Error(err)
			}
		}
		expect := func(after time.Duration, want int64, when string) {
			t.Helper()
			if time.Sleep(after); g.running.Load() != want {
				t.Errorf("%s: %d tests run, want %d", when, g.running.Load(), want)
			}
		}
		load.Store(4)
		enter()
		go enter()
		expect(time.Hour, 1, "on a busy machine")
		g.leave()
		expect(2*g.pause, 1, "after the only test has ended")
		load.Store(3)
		go enter()
		expect(samples*g.pause/2, 1, "before the load of the last test is known")
		expect(samples*g.pause, 2, "with room")
	})
}

func TestRunnable(t *testing.T) {
	if n, err := runnable(); err != nil || n < 0 {
		t.Errorf("%d threads, %v", n, err)
	}
}
