package agent

import (
	"testing"
	"time"
)

func TestAccount(t *testing.T) {
	const s = time.Second
	short, stranded := Stay{Moves: s, Length: s, CPU: s}, Stay{Moves: s, Length: s, CPU: s / 10, Waited: s}
	var a Account
	for _, x := range []struct {
		name         string
		stay         Stay
		rested, hold time.Duration
	}{
		{"a short stay", short, 0, 2 * s},
		{"another one", short, 2 * s, 6 * s},
		{"a stay of waiting", stranded, 6 * s, 18 * s},
		{"the same an hour later", stranded, time.Hour, 6 * s},
		{"one bad second after a good minute", Stay{Moves: s, Length: 61 * s, CPU: 60 * s, Waited: s}, 6 * s, 0},
	} {
		a.Add(x.stay, x.rested)
		_, before := a.Recall(max(x.hold-1, 0))
		if _, after := a.Recall(x.hold); a.Hold != x.hold || (before != "") != (x.hold > 0) || after != "" {
			t.Errorf("%s: held for %v, want %v; before its end: %q, after: %q", x.name, a.Hold, x.hold, before, after)
		}
	}
}

// A look that finds waiting but no CPU time must not outweigh the seconds before it.
func TestShortLookWeighsLittle(t *testing.T) {
	const ms = time.Millisecond
	var x Talk
	x.Look(Traffic{}, ms, 0)
	x.Look(Traffic{Waited: 222 * ms}, 1618*ms, 4000*ms)
	x.Look(Traffic{Waited: 275 * ms, Calls: 50}, 1618*ms, 4200*ms)
	if share := x.Share(gige); share > 0.2 {
		t.Errorf("it waits %.2f s per second of CPU time", share)
	}
}
