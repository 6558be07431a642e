package budget

import (
	"math"
	"testing"
	"time"

	"mosix/internal/id"
)

var first, second = id.Process{PID: 1}, id.Process{PID: 2}

// serve returns the book after a minute in which the first guest causes e each second, and the second one nothing.
// The agent needs factor times the list price.
func serve(e Events, factor float64) *Book {
	b := &Book{}
	b.Open(first, Kind{Name: "dear"}, 0)
	b.Open(second, Kind{Name: "quiet"}, 0)
	for now := time.Second; now <= time.Minute; now += time.Second {
		b.Charge(first, e)
		b.Worked(first, time.Second, 0, time.Second, now)
		b.Worked(second, time.Second, 0, time.Second, now)
		b.Close(time.Duration(factor*e.Price()*1e9), 100e6, now)
	}
	return b
}

func TestChargeFollowsTheAgent(t *testing.T) {
	e := Events{Calls: 2000, Copies: 100}
	for _, factor := range []float64{0.5, 1, 1.8} {
		b := serve(e, factor)
		got, want := b.CostOf(first).CPU, factor*e.Burden()
		if math.Abs(got/want-1) > 0.1 || b.CostOf(second) != (Cost{}) {
			t.Errorf("at %.1f times the list price the guests cost %.2f and %v; want %.2f and nothing", factor, got, b.CostOf(second), want)
		}
	}
}

func TestOnlyWhatCannotWaitMakesTheLinkShort(t *testing.T) {
	for e, short := range map[Events]bool{{In: 80e6}: true, {Out: 80e6}: true, {Relaxed: 80e6}: false, {In: 40e6, Out: 40e6}: false} {
		if use := serve(e, 1).Use(); use.LinkIsShort() != short {
			t.Errorf("%+v: %+v", e, use)
		}
	}
}

func TestKindGetsANewTrial(t *testing.T) {
	b := serve(Events{Calls: 10000}, 1)
	b.End(first, true, time.Minute)
	soon, later := b.CostOfKind(Kind{Name: "dear"}, 2*time.Minute), b.CostOfKind(Kind{Name: "dear"}, 10*time.Minute)
	if soon.CPU < 2 || later.CPU > 0.1 {
		t.Errorf("the kind costs %.2f after a minute, and %.2f after nine", soon.CPU, later.CPU)
	}
}

// TestDearStartsDoNotHoldGrownProcesses: but the grown ones count for their whole kind, and for each other.
func TestDearStartsDoNotHoldGrownProcesses(t *testing.T) {
	all, grown := Kind{Name: "cc1plus"}, Kind{Name: "cc1plus", Grown: true}
	for _, left := range []Kind{all, grown} {
		var b Book
		b.Close(0, 100e6, time.Second)
		b.Open(first, left, time.Second)
		b.Charge(first, Events{Calls: 10000})
		b.Worked(first, time.Second, 0, time.Second, 2*time.Second)
		ofAll, ofGrown := b.CostOfKind(all, 2*time.Second), b.CostOfKind(grown, 2*time.Second)
		if ofAll.CPU < 1 || (ofGrown.CPU > 1) != left.Grown {
			t.Errorf("after a dear guest of %+v, all cost %.2f, and the grown ones %.2f", left, ofAll.CPU, ofGrown.CPU)
		}
	}
}

func TestMovesCountAtTheEndOfAStay(t *testing.T) {
	for _, ownDoing := range []bool{true, false} {
		var b Book
		b.Close(0, 100e6, time.Second)
		b.Open(first, Kind{Name: "cc"}, time.Second)
		b.Moved(first, 100e6, false)
		during := b.CostOfKind(Kind{Name: "cc"}, time.Second)
		b.End(first, ownDoing, time.Second)
		after := b.CostOfKind(Kind{Name: "cc"}, time.Second)
		if during.CPU != 0 || (after.CPU > 1) != ownDoing {
			t.Errorf("own doing %v: %v during the stay, %v after it", ownDoing, during, after)
		}
	}
}

func TestSleepingGuestsAreNotBusy(t *testing.T) {
	b := serve(Events{}, 1)
	b.Worked(first, time.Minute, 0, 2*time.Minute, 3*time.Minute)
	b.Worked(second, time.Millisecond, 0, 2*time.Minute, 3*time.Minute)
	b.Close(0, 100e6, 3*time.Minute)
	if b.Use().Busy != 1 {
		t.Errorf("%+v", b.Use())
	}
}

func TestYoungProcessesGoFirst(t *testing.T) {
	const small, large = 10 * time.Millisecond, 5 * time.Second
	var m Moves
	m.Begin(first, large, time.Second)
	m.Begin(second, large, time.Second)
	if !m.Admits(small, true, time.Second) || m.Admits(small, false, time.Second) || m.Admits(large, true, time.Second) {
		t.Error("not just the small young process overtakes two large moves")
	}
	m.End(first)
	for now := time.Second; now < 2*longestStream; now += time.Second {
		m.Young(small, now)
		if m.Admits(large, false, now) != (now > longestStream) {
			t.Fatalf("wrong answer for a large move, %v after a stream of young processes began", now)
		}
	}
}

func TestSystemTimeEarnsLess(t *testing.T) {
	b := &Book{}
	b.Open(first, Kind{}, 0)
	b.Open(second, Kind{}, 0)
	b.Charge(first, Events{Copies: 100})
	b.Charge(second, Events{Copies: 100})
	b.Worked(first, time.Minute, 0, time.Minute, time.Minute)
	b.Worked(second, time.Minute, 20*time.Second, time.Minute, time.Minute)
	b.Close(0, 0, time.Minute)
	ratio := b.CostOf(second).CPU / b.CostOf(first).CPU
	if !(math.Abs(ratio-1.5) < 0.01) {
		t.Errorf("a guest with a third of system time costs %.2f times as much, want 1.5", ratio)
	}
}

func TestOneUselessStayDoesNotCondemnItsKind(t *testing.T) {
	b := &Book{}
	b.Close(0, 0, time.Second)
	var costs []float64
	for range 4 {
		b.Open(first, Kind{Name: "python3"}, time.Second)
		b.Moved(first, 2e6, false)
		b.Moved(first, 1e5, true)
		b.End(first, true, time.Second)
		costs = append(costs, b.CostOfKind(Kind{Name: "python3"}, time.Second).CPU)
	}
	if costs[0] > 0.5 || costs[3] < 1 {
		t.Errorf("after each useless stay the kind costs %.2f", costs)
	}
}
