package migrator

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

const mib = 1 << 20

// writer is a process that keeps rewriting a part of its memory, behind a link.
type writer struct {
	size, hot   float64 // bytes
	writes      float64 // bytes per second
	link, known float64 // true and expected bytes per second
	trip        time.Duration
	scan        time.Duration // at the start of the first round, in which nothing is sent
	brakes      bool          // see Precopy.Brakes
}

// copied is how the precopy of a writer has ended.
type copied struct {
	step           Step
	took, longest  time.Duration // longest: the longest standstill before the freeze
	freeze, slowed time.Duration // slowed: the sum of those standstills
	sent           float64
}

func (w writer) copy(must bool) (c copied) {
	p := &Precopy{Budget: 500 * time.Millisecond, Must: must, Brakes: w.brakes, Limit: 8, RoundTrip: w.trip, Bandwidth: w.known}
	left := w.size
	var stood time.Duration
	for {
		if c.step, _ = p.Next(); c.step == Freeze || c.step == GiveUp {
			c.freeze = freezeTrips*w.trip + seconds(left/w.link)
			return c
		}
		if c.step == Copy {
			stood = 0
		} else {
			stood = max(stood, 1)
		}
		now := Round{Size: uint64(left), Scan: w.scan}
		for end := w.scan + seconds(left/w.link) + w.trip; now.Took < end; {
			step, wait := p.Look(now, stood)
			if step == GiveUp {
				c.step = step
				return c
			}
			wait = min(wait, end-now.Took)
			if stood += wait; step == Copy {
				stood, now.Written = 0, uint64(min(w.hot, float64(now.Written)+w.writes*wait.Seconds()))
			} else {
				c.slowed += wait
			}
			now.Took, c.took, c.longest = now.Took+wait, c.took+wait, max(c.longest, stood)
			now.Bytes = uint64(min(left, w.link*max(now.Took-w.scan, 0).Seconds()))
		}
		c.sent, left, p.Rounds = c.sent+left, float64(now.Written), append(p.Rounds, now)
		w.scan = min(w.scan, 150*time.Millisecond) // later scans protect fewer pages
	}
}

func TestPrecopy(t *testing.T) {
	const fast, vpn = 12e6, 3.4e6
	rewrites := writer{size: 256 * mib, hot: 256 * mib, writes: 1e9, link: fast, known: fast, trip: time.Millisecond}
	if c := rewrites.copy(false); c.step != GiveUp || c.took > time.Second {
		t.Errorf("the balancer's move of a writer is not given up at once: %+v", c)
	}
	if c := rewrites.copy(true); c.step != Freeze || c.freeze > 500*time.Millisecond || c.longest > 300*time.Millisecond || c.sent > 2.5*rewrites.size {
		t.Errorf("a writer that must move: %+v", c)
	}
	young := writer{size: 60 * mib, hot: 150 * mib, writes: 200 * mib, link: 110 * mib, known: 110 * mib}
	if c := young.copy(false); c.step != Freeze || c.freeze > 500*time.Millisecond || c.longest > 300*time.Millisecond || c.took > 4*time.Second {
		t.Errorf("the balancer's move of a process that fills its heap: %+v", c)
	}
	throttled := writer{size: 200 * mib, hot: 200 * mib, writes: 40 * mib, link: 4 * mib, known: 110 * mib}
	if c := throttled.copy(false); c.step != GiveUp || c.slowed > 3*time.Second {
		t.Errorf("a process is slowed down for long on a link that is far slower than expected: %+v", c)
	}
	sleeps := writer{size: 150 * mib, link: vpn, known: 100 * mib, trip: 20 * time.Millisecond}
	for _, must := range []bool{false, true} {
		if c := sleeps.copy(must); c.step != Freeze || c.sent != sleeps.size || c.longest > 0 {
			t.Errorf("a sleeper is not sent once, undisturbed: %+v", c)
		}
		small := writer{size: 256 * mib, hot: mib, writes: 1e9, link: fast, known: fast, trip: time.Millisecond}
		if c := small.copy(must); c.step != Freeze || c.longest > 0 || c.sent > small.size+3*mib {
			t.Errorf("a process with a small working set: %+v", c)
		}
	}
	large := writer{size: 8192 * mib, hot: 8192 * mib, writes: 82 * mib, link: 200 * mib, known: 200 * mib, scan: 600 * time.Millisecond}
	if c := large.copy(true); c.step != Freeze || c.longest > 0 || c.freeze > 500*time.Millisecond {
		t.Errorf("a large process that writes slower than the link carries: %+v", c)
	}
	if step, _ := (&Precopy{}).Next(); step != Freeze {
		t.Errorf("stop-and-copy begins with step %d", step)
	}
}

func TestBrakes(t *testing.T) {
	w := writer{size: 4096 * mib, hot: 4096 * mib, writes: 1e9, link: 110 * mib, known: 110 * mib, brakes: true}
	c := w.copy(false)
	if c.step != Freeze || c.freeze > 500*time.Millisecond || c.longest > 300*time.Millisecond || c.sent > 2.5*w.size {
		t.Errorf("a large writer: %+v", c)
	}
	w.link /= 10
	c = w.copy(false)
	if c.step != GiveUp || c.slowed > 3*time.Second {
		t.Errorf("on a link that is far slower than expected: %+v", c)
	}
}

// TestFreezeFits: the freeze fits into the budget, and only a move that must happen slows a process for long.
func TestFreezeFits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := writer{size: rapid.Float64Range(4*mib, 1024*mib).Draw(t, "size"), writes: rapid.Float64Range(0, 2e9).Draw(t, "writes"),
			link: rapid.Float64Range(3e6, 1e9).Draw(t, "link"), trip: time.Duration(rapid.Int64Range(1e5, 3e7).Draw(t, "trip"))}
		w.hot, w.known = w.size*rapid.Float64Range(0, 1).Draw(t, "hot"), w.link
		must := rapid.Bool().Draw(t, "must")
		c := w.copy(must)
		if c.step == Freeze && c.freeze > 510*time.Millisecond || c.longest > 500*time.Millisecond || must && c.step != Freeze || !must && c.slowed > 5*time.Second {
			t.Fatalf("%+v", c)
		}
	})
}

// TestQuiet: a slow round lowers the limit once, however much the members of a family leave together.
func TestQuiet(t *testing.T) {
	p := Precopy{Budget: time.Second, Bandwidth: 64 * mib, Rounds: []Round{{Bytes: 8 * mib, Took: 2 * time.Second}}}
	for _, c := range []struct{ was, left, want uint64 }{{16 * mib, mib, 16 * mib}, {16 * mib, 7 * mib, mib}, {mib, 7 * mib, mib}} {
		if got := p.Quiet(c.was, c.left); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestYoungProcessStandsWithinItsBudget(t *testing.T) {
	p := Precopy{Budget: 400 * time.Millisecond, Young: true, Limit: 8, Bandwidth: 100e6}
	if step, wait := p.Look(Round{}, 100*time.Millisecond); step != Stand || wait != 200*time.Millisecond {
		t.Errorf("after 100 ms: step %d for %v", step, wait)
	}
	if step, wait := p.Look(Round{}, 300*time.Millisecond); step != Copy || wait != leastRun {
		t.Errorf("after 300 ms: step %d for %v", step, wait)
	}
	large := Precopy{Budget: p.Budget, Young: true, Limit: 8, Bandwidth: 100e6}
	if step, _ := large.Look(Round{Size: 1e9}, time.Millisecond); step != Copy || large.EarlyStand() != 0 {
		t.Error("a process stands still for a round of ten seconds")
	}
}
