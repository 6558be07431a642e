package node

import (
	"math"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/internal/wire"
)

// TestEndsSoon: a process near the usual end of its kind stays. One far before or beyond it may move.
func TestEndsSoon(t *testing.T) {
	var s births
	s.open(t.TempDir())
	for range enoughEnds {
		s.retireLocked(&life{program: "python3", kind: "python3 < python3", cpu: 10 * time.Second})
		s.retireLocked(&life{program: "python3", kind: "python3 < bash", cpu: time.Second})
	}
	p := id.Process{Home: "n1", PID: 1}
	for seconds, soon := range map[time.Duration]bool{1: false, 5: false, 9: true, 11: true, 13: false} {
		s.running[p] = &life{kind: "python3 < python3", cpu: seconds * time.Second}
		if why := s.endsSoon(p, 2*time.Second); (why != "") != soon {
			t.Errorf("after %d of 10 s: %q", seconds, why)
		}
	}
}

// TestTalkOfKind: only guests tell how long a kind waits for home, and only for their own kind.
func TestTalkOfKind(t *testing.T) {
	var s births
	s.open(t.TempDir())
	s.retireLocked(&life{program: "cc1", kind: "cc1 < gcc", cpu: time.Second})
	if got := s.talkLocked("cc1 < gcc"); !math.IsInf(got, 1) {
		t.Errorf("without a guest: %g", got)
	}
	for _, calls := range []uint64{100, 300} {
		l := &life{program: "cc1", kind: "cc1 < gcc", cpu: 2 * time.Second}
		l.noteTraffic(wire.TrafficBody{Calls: calls, Price: int64(time.Millisecond)}, l.cpu)
		s.retireLocked(l)
	}
	if got, other := s.talkLocked("cc1 < gcc"), s.talkLocked("cc1 < make"); math.Abs(got-0.1) > 1e-9 || !math.IsInf(other, 1) {
		t.Errorf("got %g and %g, want 0.1 and +Inf", got, other)
	}
}
