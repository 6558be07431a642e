package agent

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"mosix/balancer"
	"mosix/internal/id"
)

// Two hosts see the same idle home. It takes the guest of one, because the second would gain nothing there.
func TestIdleHomeIsNotFlooded(t *testing.T) {
	policy := balancer.NewDefault()
	for name, c := range map[string]balancer.Candidate{"mainly waits": {Waited: 2 * time.Second, ReadyLast: 0.4}, "computes too": {Waited: time.Second, Ready: time.Minute, ReadyLast: 0.9}} {
		c.Process, c.CPU, c.Bytes, c.Residency, c.Talk = id.Process{Home: "n1", PID: 7}, time.Minute, 1<<20, time.Minute, 1.2
		v := balancer.View{Self: balancer.Node{Name: "n2", CPUs: 1, Speed: 1, Mean: c.ReadyLast}, Nodes: []balancer.Node{{Name: "n1", CPUs: 1, Speed: 1}}, Processes: []balancer.Candidate{c}}
		d := policy.Decide(v, time.Hour, rand.New(rand.NewPCG(1, 1)))
		if len(d.Moves) != 1 || !slices.Equal(d.Moves[0].Ask, []id.Node{"n1"}) {
			t.Fatalf("%s: %+v", name, d)
		}
		home, offer := New("n1", policy), d.Moves[0].Offer
		for _, want := range []bool{true, false} {
			if offer.Process.PID++; home.Book(offer, "", 0).OK != want {
				t.Errorf("%s: home does not answer %v to %v", name, want, offer.Process)
			}
		}
	}
}
