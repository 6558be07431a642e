package agent

import (
	"testing"
	"time"

	"mosix/balancer"
	"mosix/balancer/load"
	"mosix/internal/id"
)

// TestNobodyTakesWhatHeLikes: an idle node gets the process that it was just offered, and no other.
func TestNobodyTakesWhatHeLikes(t *testing.T) {
	const now = time.Hour
	p, other := id.Process{Home: "n1", PID: 100, Start: 1}, id.Process{Home: "n1", PID: 101, Start: 2}
	for name, c := range map[string]struct {
		offered map[id.Node]offered
		leaving bool
		right   bool
	}{
		"nothing was offered":           {nil, false, false},
		"another process was":           {map[id.Node]offered{"n2": {balancer.Move{Process: other}, now}}, false, false},
		"another node was offered it":   {map[id.Node]offered{"n3": {balancer.Move{Process: p}, now}}, false, false},
		"long ago":                      {map[id.Node]offered{"n2": {balancer.Move{Process: p}, now - offerKept - time.Second}}, false, false},
		"it is on its way to another":   {map[id.Node]offered{"n2": {balancer.Move{Process: p}, now}}, true, false},
		"it was just offered this node": {map[id.Node]offered{"n2": {balancer.Move{Process: p}, now - time.Second}}, false, true},
	} {
		a := New("n1", balancer.NewDefault())
		for n, o := range c.offered {
			a.offered[n] = o
		}
		if c.leaving {
			a.Start(balancer.Move{Process: p, To: "n4"}, now)
		}
		if m, why := a.Hand("n2", p, now); (why == "") != c.right || c.right && m.Process != p {
			t.Errorf("%s: %+v, %q", name, m, why)
		}
		if _, why := a.Hand("n2", p, now); why == "" {
			t.Errorf("%s: the offer can be taken again", name)
		}
	}
}

// TestTake: an idle node takes the process that gains most, and asks again only after that. It
// takes none if another process has come in the meantime.
func TestTake(t *testing.T) {
	const now = time.Hour
	moves := []balancer.Move{{}, {Process: id.Process{Home: "n2", PID: 7}, Gain: 1, Offer: balancer.Offer{Ready: 1}}, {Process: id.Process{Home: "n3", PID: 8}, Gain: 2, Offer: balancer.Offer{Ready: 1}}}
	a := New("n1", balancer.NewDefault())
	if i := a.Take(moves[:1], now); i != -1 {
		t.Errorf("took %d of no offers", i)
	}
	if i := a.Take(moves, now); i != 2 || !a.Holds(moves[2].Process, now) {
		t.Errorf("took %d, want 2 with a reserved place", i)
	}
	if i := a.Take(moves[:2], now); i != -1 {
		t.Errorf("took %d although a process is coming", i)
	}
}

// A guest that leaves also ends on this host. It counts as gone once.
func TestGoneOnce(t *testing.T) {
	a := New("n1", balancer.NewDefault())
	a.Measure(Measured{Load: 3, Capacity: load.Capacity{CPUs: 1, Speed: 1}, Period: time.Second}, time.Hour)
	p, now := id.Process{Home: "n2", PID: 7}, time.Hour+time.Second/2
	x := a.Start(balancer.Move{Process: p, To: "n3", Offer: balancer.Offer{Ready: 1}}, now)
	x.Outcome = balancer.Moved
	a.End(x, now, 0, 0)
	a.Ended(p, 1, now)
	if got := a.Self("", now).Now; got != 2 {
		t.Errorf("the load is %v after one of three processes has left, want 2", got)
	}
}

// On a slow link a move takes minutes. The policy must see it all that time, and then its failure.
func TestLongAttempt(t *testing.T) {
	a := New("n1", balancer.NewDefault())
	x := a.Start(balancer.Move{Process: id.Process{Home: "n1", PID: 7}, To: "n2"}, 0)
	seen := func(now time.Duration, want int) {
		if got := a.View("", nil, now).Attempts; len(got) != want {
			t.Errorf("after %v the attempts are %v, want %d", now, got, want)
		}
	}
	seen(5*time.Minute, 1)
	x.Outcome = balancer.Failed
	a.End(x, 5*time.Minute, 0, 0)
	seen(6*time.Minute, 1)
	seen(7*time.Minute, 0)
}
