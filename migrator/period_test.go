package migrator

import (
	"testing"
	"time"
)

func TestPeriod(t *testing.T) {
	const ms, s, gigabit = time.Millisecond, time.Second, 125e6
	small := Period{Bandwidth: gigabit, Cost: 10 * ms, Took: 20 * ms, Bytes: 1 << 20}
	large := Period{Bandwidth: gigabit, Cost: 300 * ms, Took: s, Bytes: 100 << 20}
	crowded, huge, fixed := large, large, small
	crowded.Guests, huge.Cost, huge.Took, fixed.Every = 50, 20*s, time.Minute, 50*ms
	for _, c := range []struct {
		name  string
		p     Period
		holds bool
		idle  time.Duration
		want  time.Duration // the first moment at which a copy is due; 0: none within ten minutes
	}{
		{"no output", small, false, 0, time.Minute},
		{"a later phase", Period{Bandwidth: gigabit, Phase: 0.5}, false, 0, 45 * s},
		{"no output and no work", small, false, time.Hour, 0},
		{"output waits for 2 % of the time", small, true, 0, 500 * ms},
		{"output waits no longer than the limit", large, true, 0, 3 * s},
		{"an idle guest loses nothing by a copy", large, true, s, 10 * ms},
		{"guests share half of the link", crowded, false, 0, 83890 * ms},
		{"the longest period", huge, false, 0, 5 * time.Minute},
		{"slow copies leave the agents idle for half of the time", Period{Bandwidth: gigabit, Cost: s, Took: 5 * s}, true, 0, 10 * s},
		{"output waits for the guest's share of the link", Period{Bandwidth: gigabit, Cost: s, Bytes: gigabit, Guests: 4}, true, 0, 8 * s},
		{"output waits 30 s at most", crowded, true, 0, 30 * s},
		{"a guest has begun to wait", small, false, s, 1010 * ms},
		{"a guest that waits keeps its budget", crowded, false, s, 83890 * ms},
		{"huge pages are joined again early", Period{Bandwidth: gigabit, Cost: 100 * ms, Eager: true}, false, 0, 5 * s},
		{"copy_every", fixed, false, time.Hour, 50 * ms},
	} {
		var got time.Duration
		for at := 10 * ms; at < 10*time.Minute && got == 0; at += 10 * ms {
			if c.p.Due(Moment{Since: at, Idle: c.idle, Holds: c.holds, Held: at}) {
				got = at
			}
		}
		if got != c.want {
			t.Errorf("%s: the copy is due after %v, want %v", c.name, got, c.want)
		}
	}
}

func TestIdleCopiesBecomeRarer(t *testing.T) {
	var p Period
	waits := Moment{Since: 3 * time.Second, Idle: time.Second}
	for i, c := range []struct {
		work time.Duration
		due  bool
	}{{time.Microsecond, true}, {time.Microsecond, false}, {time.Second, true}} {
		if p.Taken(waits, c.work); p.Due(waits) != c.due {
			t.Errorf("after copy %d, another one is due: %t", i, !c.due)
		}
	}
}

// A compiler leaves with 5 MiB, and has ten times as much when it writes its output.
func TestGrowthPostponesACopy(t *testing.T) {
	p, m := Period{Bandwidth: 100e6}, Moment{Since: 300 * time.Millisecond, Holds: true}
	if p.Due(m) {
		t.Error("a copy is due before the rest of a save can follow")
	}
	m.Held = gatherHold
	if p.Grow(5 << 20); !p.Due(m) {
		t.Error("the copy of a small guest is not due")
	}
	if p.Grow(45 << 20); p.Due(m) {
		t.Error("a copy is due that takes an eighth of the guest's time")
	}
	if m.Since, m.Held = longestHold, longestHold; !p.Due(m) {
		t.Error("output waits too long")
	}
}
