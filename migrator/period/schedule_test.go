package period

import (
	"testing"
	"time"
)

const ms, sec, gigabit = time.Millisecond, time.Second, 125e6

// firstDue returns when a copy is due for a guest with this share of a processor, or 0 if none is within 20 minutes.
func firstDue(s Schedule, w Waiter, share float64, idle time.Duration) time.Duration {
	for at := 25 * ms; at < 20*time.Minute; at += 25 * ms {
		if s.Due(Moment{Since: at, Work: time.Duration(float64(at) * share), Idle: idle, Waits: w, Held: at}) {
			return at
		}
	}
	return 0
}

func sized(bytes uint64) Schedule { return Schedule{Bandwidth: gigabit, Memory: bytes, Bytes: bytes} }

func TestDue(t *testing.T) {
	small, medium, large, huge := sized(1e6), sized(10e6), sized(100e6), sized(2e9)
	large.Took = sec
	crowded := large
	crowded.Guests = 50
	inTurn := crowded
	inTurn.InTurn = true
	for _, c := range []struct {
		name       string
		s          Schedule
		waits      Waiter
		share      float64
		idle, want time.Duration
	}{
		{"no output", small, Nothing, 1, 0, time.Minute},
		{"a later phase", Schedule{Phase: 0.5}, Nothing, 1, 0, 45 * sec},
		{"no output and no work", small, Nothing, 0, time.Hour, 0},
		{"nothing limits the budget", huge, Nothing, 1, 0, 333425 * ms},
		{"guests share half of the link", crowded, Nothing, 1, 0, 80 * sec},
		{"a guest has begun to wait", small, Nothing, 0, sec, 1025 * ms},
		{"a guest that waits keeps its budget", crowded, Nothing, 0, sec, 80 * sec},
		{"huge pages are joined again early", Schedule{Memory: 64e6, Eager: true}, Nothing, 1, 0, 10750 * ms},
		{"copy_every", Schedule{Every: 50 * ms}, Nothing, 0, time.Hour, 50 * ms},

		{"the clock pays for a small copy", small, Reader, 0.01, 0, 250 * ms},
		{"long stops are rare", Schedule{Stop: 40 * ms}, Reader, 1, 0, 1350 * ms},
		{"a reader waits no longer than the limit", large, Reader, 1, 0, 3 * sec},
		{"nor for an idle guest", large, Reader, 0, sec, 25 * ms},
		{"slow copies leave the agents idle for half of the time", Schedule{Took: 5 * sec}, Reader, 1, 0, 10 * sec},
		{"without turns a reader waits for the link", crowded, Reader, 1, 0, 30 * sec},
		{"with turns it asks in time", inTurn, Reader, 1, 0, 3 * sec},

		{"cheap output is prompt", medium, Unread, 0.1, 0, 4 * sec},
		{"dear output waits for the budget", large, Unread, 1, 0, 16750 * ms},
		{"which counts CPU time", large, Unread, 0.5, 0, 33500 * ms},
		{"a nap does not end that wait", large, Unread, 1, sec, 16750 * ms},
		{"a long rest does", large, Unread, 0, 4 * sec, 25 * ms},
		{"unread output waits for the link", inTurn, Unread, 1, 0, 80 * sec},
		{"but at most 5 minutes", huge, Unread, 1, 0, 5 * time.Minute},
	} {
		got := firstDue(c.s, c.waits, c.share, c.idle)
		if got != c.want {
			t.Errorf("%s: the copy is due after %v, want %v", c.name, got, c.want)
		}
	}
}

func TestSteadyPredictsDue(t *testing.T) {
	for _, w := range []Waiter{Nothing, Unread, Reader} {
		for bytes := uint64(1000); bytes <= 1e9; bytes *= 10 {
			for _, guests := range []int{1, 50} {
				s := sized(bytes)
				s.Guests = guests
				got, want := Steady(bytes, gigabit/float64(guests), w), firstDue(s, w, 1, 0)
				if (got - want).Abs() > 25*ms {
					t.Errorf("waiter %d, %d bytes, %d guests: the period is %v, want %v", w, bytes, guests, got, want)
				}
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

func TestSaveGathers(t *testing.T) {
	if sized(0).Due(Moment{Since: time.Minute, Waits: Reader}) {
		t.Error("a copy is due before the rest of a save can follow")
	}
}
