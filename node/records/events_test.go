package records

import (
	"testing"
	"time"
)

// TestRepeats: reasons for no move that alternate do not push moves out of the list of events.
func TestRepeats(t *testing.T) {
	var e Events
	now := time.Now()
	for i, step := range []struct {
		why  string
		same bool
	}{
		{"52@n1 stays: slowdown 16.73 here", false}, {"no process would run faster elsewhere: 1.50", false}, {"52@n1 stays: slowdown 17 here", true},
		{"no process would run faster elsewhere: 2", true}, {"53@n1 stays: slowdown 17 here", false},
	} {
		if got := e.Repeats(step.why, now.Add(time.Duration(i)*time.Second)); got != step.same {
			t.Errorf("%q: %t", step.why, got)
		}
	}
	if e.Repeats("53@n1 stays: slowdown 17 here", now.Add(repeatAfter+time.Minute)) {
		t.Error("a reason is never told again")
	}
}
