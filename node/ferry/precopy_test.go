package ferry

import (
	"testing"
	"testing/synctest"
	"time"

	"mosix/migrator"
)

// TestEvictionsGoInARow: a large frozen guest waits for the one before it. A small one and a cancelled one do not.
func TestEvictionsGoInARow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const large, small = 100 << 20, 1 << 20
		env := &Env{Turn: make(chan struct{}, 1)}
		evict := func(bytes uint64) (*Stream, chan bool) {
			m := &source{env: env, s: &Stream{}, offer: Offer{Homeward: true}, plan: migrator.Precopy{Budget: time.Second, Bandwidth: 100e6}}
			sends := make(chan bool, 1)
			go func() {
				m.takeTurnFrozen(bytes)
				sends <- m.hasTurn
			}()
			synctest.Wait()
			return m.s, sends
		}
		_, first := evict(large)
		_, second := evict(large)
		_, tiny := evict(small)
		s, cancelled := evict(large)
		s.phase.Store(calledOff)
		time.Sleep(time.Second)
		if len(first) != 1 || len(second) != 0 || len(tiny) != 1 || len(cancelled) != 1 {
			t.Errorf("these go on: first %d, second %d, small %d, cancelled %d", len(first), len(second), len(tiny), len(cancelled))
		}
		<-env.Turn
		if !<-second {
			t.Error("the second guest has not got the free turn")
		}
	})
}
