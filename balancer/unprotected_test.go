package balancer_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"mosix/balancer"
	"mosix/balancer/budget"
)

func TestSpeedupUnprotected(t *testing.T) {
	cheap := balancer.Protection{On: true, Bytes: 1 << 20}
	dear := balancer.Protection{On: true, Bytes: 1 << 30, Forced: 10}
	for name, x := range map[string]struct {
		protection balancer.Protection
		charged    budget.Cost
		hostLoad   float64
		gains      bool
	}{
		"dear copies":         {dear, budget.Cost{}, 0, true},
		"no idle host":        {dear, budget.Cost{}, 4, false},
		"it leaves as it is":  {cheap, budget.Cost{}, 0, false},
		"copies of its kind":  {cheap, budget.Cost{CPU: 2, Copies: 1.9}, 0, true},
		"calls of its kind":   {cheap, budget.Cost{CPU: 2, Copies: 0.5}, 0, false},
		"it is not protected": {balancer.Protection{}, budget.Cost{CPU: 2, Copies: 1.9}, 0, false},
	} {
		host := behind(gige, "n2", x.hostLoad)
		c := old(101, time.Minute)
		c.Protection, c.Charged = x.protection, x.charged
		v := balancer.View{Self: one("n1", 4, 0), Nodes: []balancer.Node{host}}
		got := balancer.SpeedupUnprotected(balancer.NewDefault(), v, c, budget.Home{}, budget.Process{}, time.Hour, rand.New(rand.NewPCG(1, 1)))
		if (got > 1) != x.gains || got > 4 {
			t.Errorf("%s: %.1f times as fast", name, got)
		}
	}
}
