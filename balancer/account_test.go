package balancer_test

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"mosix/balancer"
	"mosix/balancer/budget"
	"mosix/internal/id"
)

func TestReturns(t *testing.T) {
	for name, x := range map[string]struct {
		talk, charged, homeLoad float64
		fellows                 int
		goes                    bool
	}{
		"slow, but would only take from others":   {3, 0.1, 1, 90, false},
		"slower than if none had left":            {20, 0.1, 1, 90, true},
		"slow, and the only one away":             {3, 0.1, 1, 0, true},
		"slow, and home has a free processor":     {3, 0.1, 0.8, 90, true},
		"fast, but costs home more than it gives": {0, 1.2, 2, 90, true},
		"fast, and costs home less than it gives": {0, 0.9, 2, 90, false},
	} {
		c := balancer.Candidate{Process: id.Process{Home: "n1", PID: 7}, CPU: time.Minute, Bytes: 1 << 20, Waited: 2 * time.Second,
			Talk: x.talk, Charged: budget.Cost{CPU: x.charged}, Fellows: x.fellows}
		home := behind(gige, "n1", x.homeLoad)
		home.CPUs = 8
		if d := decide(one("n2", 0, 0), c, home); (len(d.Moves) == 1) != x.goes {
			t.Errorf("%s: %+v", name, d)
		}
	}
}

func TestDearKindsStay(t *testing.T) {
	for name, x := range map[string]struct {
		cost budget.Cost
		use  budget.Use
		why  string
	}{
		"cheap on a full link": {budget.Cost{CPU: 0.1, Link: 0.001}, budget.Use{Needed: 0.8}, ""},
		"dear on a free link":  {budget.Cost{Link: 0.1}, budget.Use{In: 0.8}, ""},
		"dear on a full link":  {budget.Cost{Link: 0.1}, budget.Use{Needed: 0.8}, "fill the link"},
		"dear for the agent":   {budget.Cost{CPU: 0.9}, budget.Use{}, "others of its kind have cost"},
	} {
		c := balancer.Candidate{Process: id.Process{Home: "n1", PID: 7}, CPU: time.Minute, Ready: time.Minute, ReadyLast: 1, Residency: time.Minute, Charged: x.cost}
		v := balancer.View{Self: balancer.Node{Name: "n1", CPUs: 1, Speed: 1, Mean: 3, Now: 3}, Nodes: []balancer.Node{behind(gige, "n2", 0)}, Processes: []balancer.Candidate{c}, Budget: x.use}
		rng := rand.New(rand.NewPCG(1, 1))
		d := balancer.NewDefault().Decide(v, time.Hour, rng)
		born := balancer.NewDefault().Place(v, balancer.Birth{Life: time.Minute, Charged: x.cost}, nil, time.Hour, rng)
		leaves := x.why == ""
		if (len(d.Moves) == 1) != leaves || born.Done == leaves || !strings.Contains(d.Why, x.why) || !strings.Contains(born.Why, x.why) {
			t.Errorf("%s: %+v; at its start: %+v", name, d, born)
		}
	}
}

// The ninth process on eight processors gains little itself.
func TestGainOfAllProcessesPaysForAStart(t *testing.T) {
	v := balancer.View{Self: balancer.Node{Name: "n1", CPUs: 8, Speed: 1, Now: 1}, Nodes: []balancer.Node{behind(gige, "n2", 0)}}
	told := []balancer.Told{{Node: "n2", Answer: balancer.Answer{OK: true, There: 1}}}
	for talk, want := range map[float64]id.Node{0: "n2", 0.3: ""} {
		b := balancer.Birth{Life: time.Second, Cost: 300 * time.Millisecond, Talk: talk}
		if got := balancer.NewDefault().Place(v, b, told, time.Hour, rand.New(rand.NewPCG(1, 1))); got.To != want {
			t.Errorf("with a wait of %.1f: %+v", talk, got)
		}
	}
}

func TestLargeMoveWaitsOnASmallHome(t *testing.T) {
	for _, x := range []struct {
		cpus, agent float64
		bytes       uint64
		ready       time.Duration
		leaves      bool
	}{
		{1, 1, 20e6, 0, true},
		{1, 1, 100e6, 10 * time.Second, false},
		{1, 1, 100e6, time.Minute, true},
		{1, 1, 400e6, time.Minute, false},
		{1, 2, 400e6, 0, true},
		{8, 8, 100e6, 0, true},
	} {
		v := balancer.View{Self: balancer.Node{Name: "n1", CPUs: x.cpus, Speed: 1, Now: 3}, Nodes: []balancer.Node{behind(gige, "n2", 0)}, Budget: budget.Use{Scale: 1, Allowed: x.agent}}
		got := balancer.NewDefault().Place(v, balancer.Birth{Life: time.Minute, Bytes: x.bytes, Ready: x.ready}, nil, time.Hour, rand.New(rand.NewPCG(1, 1)))
		if got.Done == x.leaves {
			t.Errorf("%+v: %+v", x, got)
		}
	}
}

func TestBriefProcessesEarnTheirFirstMove(t *testing.T) {
	for _, x := range []struct {
		cpus         float64
		life, stream time.Duration
		leaves       bool
	}{
		{1, time.Second / 2, 5 * time.Second, false},
		{1, time.Second / 2, 0, false},
		{1, time.Second / 2, time.Minute, true},
		{8, time.Second / 2, 5 * time.Second, true},
		{1, 2 * time.Second, 5 * time.Second, true},
	} {
		self := balancer.Node{Name: "n1", CPUs: x.cpus, Speed: 1, Mean: 3, Now: 3}
		v := balancer.View{Self: self, Nodes: []balancer.Node{behind(gige, "n2", 0)}, Budget: budget.Use{Scale: 1}}
		got := balancer.NewDefault().Place(v, balancer.Birth{Life: x.life, Stream: x.stream}, nil, time.Hour, rand.New(rand.NewPCG(1, 1)))
		if got.Done == x.leaves {
			t.Errorf("%+v: %+v", x, got)
		}
	}
}

func TestForcedCopiesArePricedBeforeTheMove(t *testing.T) {
	host := behind(gige, "n2", 0)
	v := balancer.View{Self: balancer.Node{Name: "n1", CPUs: 1, Speed: 1, Now: 5}, Nodes: []balancer.Node{host}, Budget: budget.Use{Scale: 1}}
	for protection, leaves := range map[balancer.Protection]bool{{On: true, Forced: 100}: true, {On: true, Forced: 170}: false, {Forced: 170}: true} {
		got := balancer.NewDefault().Place(v, balancer.Birth{Life: time.Minute, Protection: protection}, nil, time.Hour, rand.New(rand.NewPCG(1, 1)))
		if got.Done == leaves {
			t.Errorf("%+v: %+v", protection, got)
		}
	}
}
