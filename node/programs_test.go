package node

import (
	"testing"
	"time"

	"mosix/internal/id"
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
