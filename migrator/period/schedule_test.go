package period

import (
	"testing"
	"time"
)

const ms, sec, gigabit = time.Millisecond, time.Second, 125e6

// firstDue returns when a copy is due for a guest with this share of a processor, or 0 if none is within 20 minutes.
func firstDue(s Schedule, wanted bool, share float64, idle time.Duration) time.Duration {
	for at := 25 * ms; at < 20*time.Minute; at += 25 * ms {
		if s.Due(Moment{Since: at, Work: time.Duration(float64(at) * share), Idle: idle, Wanted: wanted, Waited: at}) {
			return at
		}
	}
	return 0
}

func sized(bytes uint64) Schedule { return Schedule{Bandwidth: gigabit, Memory: bytes, Bytes: bytes} }

func TestDue(t *testing.T) {
	small, large, huge := sized(1e6), sized(100e6), sized(2e9)
	large.Took = sec
	crowded := large
	crowded.Guests = 50
	inTurn := crowded
	inTurn.InTurn = true
	for _, c := range []struct {
		name       string
		s          Schedule
		wanted     bool
		share      float64
		idle, want time.Duration
	}{
		{"no wish", small, false, 1, 0, time.Minute},
		{"a later phase", Schedule{Phase: 0.5}, false, 1, 0, 45 * sec},
		{"no wish and no work", small, false, 0, time.Hour, 0},
		{"nothing limits the budget", huge, false, 1, 0, 333425 * ms},
		{"guests share half of the link", crowded, false, 1, 0, 80 * sec},
		{"a guest has begun to wait", small, false, 0, sec, 1025 * ms},
		{"a guest that waits keeps its budget", crowded, false, 0, sec, 80 * sec},
		{"huge pages are joined again early", Schedule{Memory: 64e6, Eager: true}, false, 1, 0, 10750 * ms},
		{"copy_every", Schedule{Every: 50 * ms}, false, 0, time.Hour, 50 * ms},

		{"the clock pays for a small copy", small, true, 0.01, 0, 250 * ms},
		{"long stops are rare", Schedule{Stop: 40 * ms}, true, 1, 0, 1350 * ms},
		{"home waits no longer than the limit", large, true, 1, 0, 3 * sec},
		{"nor for an idle guest", large, true, 0, sec, 25 * ms},
		{"slow copies leave the agents idle for half of the time", Schedule{Took: 5 * sec}, true, 1, 0, 10 * sec},
		{"without turns home waits for the link", crowded, true, 1, 0, 30 * sec},
		{"with turns it asks in time", inTurn, true, 1, 0, 3 * sec},
	} {
		got := firstDue(c.s, c.wanted, c.share, c.idle)
		if got != c.want {
			t.Errorf("%s: the copy is due after %v, want %v", c.name, got, c.want)
		}
	}
}

func TestSteadyPredictsDue(t *testing.T) {
	for bytes := uint64(1000); bytes <= 1e9; bytes *= 10 {
		for _, guests := range []int{1, 50} {
			s := sized(bytes)
			s.Guests = guests
			got, want := Steady(bytes, gigabit/float64(guests)), firstDue(s, false, 1, 0)
			if (got - want).Abs() > 25*ms {
				t.Errorf("%d bytes, %d guests: the period is %v, want %v", bytes, guests, got, want)
			}
		}
	}
}

func TestIdleCopiesBecomeRarer(t *testing.T) {
	var s Schedule
	for i, c := range []struct {
		work time.Duration
		due  bool
	}{{time.Microsecond, true}, {time.Microsecond, false}, {sec, true}} {
		waits := Moment{Since: 3 * sec, Idle: sec, Work: c.work}
		s.Taken(waits)
		if s.Due(waits) != c.due {
			t.Errorf("after copy %d, another one is due: %t", i, !c.due)
		}
	}
}

func TestHandlerRunsFirst(t *testing.T) {
	if sized(0).Due(Moment{Since: time.Minute, Wanted: true}) {
		t.Error("a copy is due before a handler can run")
	}
}
