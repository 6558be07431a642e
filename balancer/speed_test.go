package balancer_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"mosix/balancer"
	"mosix/internal/id"
)

// withSpeed returns a node on gigabit with one processor and so many ready tasks.
func withSpeed(name string, speed, tasks float64) balancer.Node {
	n := behind(gige, name, tasks/speed)
	n.Speed = speed
	return n
}

// Equal nodes decide alike, whether they are slower or faster than the standard processor.
func TestSpeedOfEqualNodesChangesNoDecision(t *testing.T) {
	leaves := func(speed float64, cpu time.Duration, talk float64) bool {
		c := old(7, cpu)
		c.Ready, c.Residency, c.Talk = time.Minute, time.Minute, talk
		c.Bytes = 20 << 20
		return len(decide(withSpeed("n1", speed, 3), c, withSpeed("n2", speed, 0)).Moves) == 1
	}
	returns := func(speed, talk float64) bool {
		guest := balancer.Candidate{Process: id.Process{Home: "n1", PID: 7}, CPU: time.Minute, Bytes: 1 << 20, Waited: time.Minute, Talk: talk}
		home := withSpeed("n1", speed, 2)
		d := decide(withSpeed("n2", speed, 0), guest, home)
		return len(d.Moves) == 1 && balancer.Accept(balancer.View{Self: home}, d.Moves[0].Offer, time.Hour).OK
	}
	starts := func(speed float64, life time.Duration, talk float64) bool {
		home, host := withSpeed("n1", speed, 2), withSpeed("n2", speed, 0)
		offer := balancer.Offer{From: "n1", Load: 3 / speed, CPUs: 1, Speed: speed, Birth: true}
		told := []balancer.Told{{Node: "n2", Answer: balancer.Accept(balancer.View{Self: host}, offer, time.Hour)}}
		v := balancer.View{Self: home, Nodes: []balancer.Node{host}}
		birth := balancer.Birth{Life: life, Cost: time.Second, Talk: talk}
		return balancer.NewDefault().Place(v, birth, told, time.Hour, rand.New(rand.NewPCG(1, 1))).To == "n2"
	}
	for _, speed := range []float64{0.5, 1, 2} {
		for name, x := range map[string]struct{ got, want bool }{
			"leaves after a short time":    {leaves(speed, 300*time.Millisecond, 0), false},
			"leaves after a longer time":   {leaves(speed, 600*time.Millisecond, 0), true},
			"leaves with little waiting":   {leaves(speed, time.Minute, 1.2), true},
			"leaves with much waiting":     {leaves(speed, time.Minute, 1.8), false},
			"returns with little waiting":  {returns(speed, 2), false},
			"returns with much waiting":    {returns(speed, 3), true},
			"starts away for a short life": {starts(speed, 400*time.Millisecond, 0), false},
			"starts away for a long life":  {starts(speed, 700*time.Millisecond, 0), true},
			"starts away with little talk": {starts(speed, time.Minute, 1.5), true},
			"starts away with much talk":   {starts(speed, time.Minute, 2.5), false},
		} {
			if x.got != x.want {
				t.Errorf("at speed %g, %s: got %t", speed, name, x.got)
			}
		}
	}
}
