package balancer

import (
	"math/rand/v2"
	"testing"
	"time"

	"mosix/balancer/load"
	"mosix/internal/id"
)

// TestUnequalCores: source and target compare the speed that a job of 500 MiB would get.
func TestUnequalCores(t *testing.T) {
	smt := func(threads, speed float64) Node {
		return Node{CPUs: threads, Speed: speed, Cores: load.Cores{Siblings: threads / 2}}
	}
	laptop := Node{CPUs: 12, Speed: 1.7, Cores: load.Cores{Slow: 8, Pace: 0.56, Siblings: 2}}
	old := smt(16, 1)
	old.WholeCopies = true
	for _, c := range []struct {
		what          string
		home, host    Node
		threads, busy float64
		moves         bool
	}{
		{"to a smaller, faster machine", smt(64, 1), smt(16, 1.8), 1, 0, true},
		{"to a faster one with free cores", smt(8, 1), smt(32, 1.8), 1, 7, true},
		{"from siblings to whole cores", smt(16, 1), smt(64, 1), 16, 0, true},
		{"to mostly slow cores", Node{CPUs: 8, Speed: 1.3}, laptop, 8, 0, false},
		{"to their fast one", Node{CPUs: 8, Speed: 1.3}, laptop, 1, 0, true},
		{"within the error of the speeds", smt(64, 1), smt(32, 1.05), 1, 0, false},
		{"to an equal machine", smt(16, 1), smt(16, 1), 16, 0, false},
		{"to a kernel before 6.7", smt(4, 1), old, 8, 0, true},
	} {
		a, b := c.home, c.host
		a.Name, b.Name, b.Link = "a", "b", Link{RoundTrip: 300 * time.Microsecond, Bandwidth: 117e6}
		a.Mean, b.True = a.Capacity().Of(c.threads), b.Capacity().Of(c.busy)
		b.Load = b.True
		job := Candidate{Process: id.Process{Home: "a", PID: 9}, CPU: 10 * time.Minute, Ready: time.Hour, Residency: time.Hour, ReadyLast: c.threads,
			Bytes: 500 << 20, Protection: Protection{On: true, Bytes: 500 << 20}}
		d := NewDefault().Decide(View{Self: a, Nodes: []Node{b}, Processes: []Candidate{job}, Costs: DefaultCosts()}, time.Hour, rand.New(rand.NewPCG(1, 1)))
		if moves := len(d.Moves) > 0; moves != c.moves || moves && !Accept(View{Self: b}, d.Moves[0].Offer, 0).OK {
			t.Errorf("%s: %+v", c.what, d)
		}
	}
}
