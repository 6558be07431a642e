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
		l := &life{program: "cc1", kind: "cc1 < gcc", cpu: 3 * time.Second, left: time.Second}
		l.noteTraffic(wire.TrafficBody{Calls: calls, Price: int64(time.Millisecond)})
		s.retireLocked(l)
	}
	if got, other := s.talkLocked("cc1 < gcc"), s.talkLocked("cc1 < make"); math.Abs(got-0.1) > 1e-9 || !math.IsInf(other, 1) {
		t.Errorf("got %g and %g, want 0.1 and +Inf", got, other)
	}
}

// TestIsBrief: a process is brief while short ones of its kind keep ending, and it is like them.
func TestIsBrief(t *testing.T) {
	p := id.Process{Home: "n1", PID: 1}
	for name, c := range map[string]struct {
		usual, used, ago time.Duration
		brief            bool
	}{"build": {2, 1, 0, true}, "long jobs": {25, 1, 0, false}, "unusual": {2, 7, 0, false}, "last ones": {2, 1, 60, false}} {
		var s births
		s.open(t.TempDir())
		for range enoughEnds {
			s.retireLocked(&life{kind: "cc1 < gcc", cpu: c.usual * time.Second})
		}
		s.programs["cc1 < gcc"].Used -= int64(c.ago)
		s.running[p] = &life{kind: "cc1 < gcc", cpu: c.used * time.Second}
		if s.isBrief(p) != c.brief {
			t.Errorf("%s: brief is %v", name, !c.brief)
		}
	}
}
