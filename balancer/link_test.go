package balancer_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/balancer"
	"mosix/internal/id"
)

var (
	gige = balancer.Link{RoundTrip: 300 * time.Microsecond, Bandwidth: 110e6}
	vpn  = balancer.Link{RoundTrip: 20 * time.Millisecond, Bandwidth: 3.4e6}
)

func behind(l balancer.Link, name string, load float64) balancer.Node {
	n := one(name, load, 0)
	n.Link = l
	return n
}

func decide(self balancer.Node, c balancer.Candidate, nodes ...balancer.Node) balancer.Decision {
	v := balancer.View{Self: self, Nodes: nodes, Processes: []balancer.Candidate{c}, Costs: balancer.DefaultCosts(), MaxFreeze: 500 * time.Millisecond}
	return balancer.NewDefault().Decide(v, time.Hour, rand.New(rand.NewPCG(1, 1)))
}

// Each of these processes gains on gigabit. Only the small one that computes gains behind a VPN.
func TestLinksDecide(t *testing.T) {
	for name, x := range map[string]struct {
		change func(*balancer.Candidate)
		why    string // it does not cross the VPN
	}{
		"computes":          {func(*balancer.Candidate) {}, ""},
		"is large":          {func(c *balancer.Candidate) { c.Bytes = 200 << 20 }, "for moving 200 MiB"},
		"makes calls":       {func(c *balancer.Candidate) { c.Sends.Calls = 300 }, "for its calls to home"},
		"reads":             {func(c *balancer.Candidate) { c.Sends.Bytes = 16 << 20 }, "for its calls to home"},
		"writes its memory": {func(c *balancer.Candidate) { c.Bytes, c.Written = 32<<20, 50<<20 }, "max_freeze"},
	} {
		c := old(101, 10*time.Second)
		x.change(&c)
		if d := decide(one("n1", 4, 0), c, behind(vpn, "far", 0)); (len(d.Moves) == 0) != (x.why != "") || !strings.Contains(d.Why, x.why) {
			t.Errorf("a process that %s, and a VPN: %+v", name, d)
		}
		// The emptier node is behind the slow link. It must not hide the other, or be asked with it.
		d := decide(one("n1", 4, 0), c, behind(vpn, "far", 0), behind(gige, "near", 1))
		if len(d.Moves) != 1 || x.why != "" && !slices.Equal(d.Moves[0].Ask, []id.Node{"near"}) {
			t.Errorf("a process that %s, and both links: %+v", name, d)
		}
	}
}

// A process that rewrites more memory than a few freezes carry leaves when it is old enough.
func TestLongWriterIsBraked(t *testing.T) {
	for cpu, leaves := range map[time.Duration]bool{20 * time.Second: false, time.Minute: true} {
		c := old(101, cpu)
		c.Bytes, c.Written = 1<<30, 1<<30
		d := decide(one("n1", 2, 0), c, behind(gige, "n2", 0))
		if (len(d.Moves) == 1) != leaves || leaves && !d.Moves[0].Brakes {
			t.Errorf("after %v: %+v", cpu, d)
		}
	}
}

func TestNewProcessAndLinks(t *testing.T) {
	v := balancer.View{Self: one("n1", 2, 0), Nodes: []balancer.Node{behind(vpn, "far", 0), behind(gige, "near", 0)}, Costs: balancer.DefaultCosts()}
	b := balancer.Birth{Life: 2 * time.Second, Bytes: 8 << 20, Cost: 200 * time.Millisecond}
	if p := balancer.NewDefault().Place(v, b, nil, time.Hour, rand.New(rand.NewPCG(1, 1))); !slices.Equal(p.Ask, []id.Node{"near"}) {
		t.Errorf("%+v", p)
	}
}

// A guest goes home when it has waited for its link as long as two moves take. It need not be busy or
// old, and its home may take no guests.
func TestStranded(t *testing.T) {
	for name, x := range map[string]struct {
		waited     time.Duration
		bytes      uint64
		talk, home float64
		goes       bool
	}{
		"small":                   {2 * time.Second, 1 << 20, 500, 2, true},
		"has only begun to wait":  {200 * time.Millisecond, 1 << 20, 500, 2, false},
		"large":                   {5 * time.Second, 100 << 20, 500, 2, false},
		"large, and waits longer": {70 * time.Second, 100 << 20, 500, 2, true},
		"its home is even slower": {5 * time.Second, 1 << 20, 2, 8, false},
	} {
		c := balancer.Candidate{Process: id.Process{Home: "n1", PID: 7}, CPU: time.Second, Bytes: x.bytes, Residency: time.Second, Talk: x.talk, Waited: x.waited}
		home := behind(vpn, "n1", x.home)
		home.Unfit = "it takes no guests"
		if d := decide(one("n2", 0, 0), c, home); (len(d.Moves) == 1) != x.goes || x.goes && (d.Moves[0].To != "n1" || !d.Moves[0].Must) {
			t.Errorf("%s: %+v", name, d)
		}
	}
}

// A stranded guest pauses after a refusal, and goes home unasked after three.
func TestStrandedAndRefused(t *testing.T) {
	c := balancer.Candidate{Process: id.Process{Home: "n1", PID: 7}, CPU: time.Second, Bytes: 1 << 20, Talk: 500, Waited: 2 * time.Second}
	v := balancer.View{Self: one("n2", 0, 0), Nodes: []balancer.Node{behind(gige, "n1", 0)}, Processes: []balancer.Candidate{c}}
	for now := time.Hour; now < time.Hour+time.Minute; now += time.Second {
		switch d := balancer.NewDefault().Decide(v, now, rand.New(rand.NewPCG(1, 1))); {
		case len(d.Moves) == 0:
		case len(d.Moves[0].Ask) > 0:
			v.Attempts = append(v.Attempts, balancer.Attempt{Process: c.Process, To: "n1", At: now, Outcome: balancer.Refused})
		case len(v.Attempts) != 3 || now < time.Hour+10*time.Second:
			t.Fatalf("it goes unasked after %d refusals in %v", len(v.Attempts), now-time.Hour)
		default:
			return
		}
	}
	t.Error("it stays stranded")
}

// The reason is about the process that was asked for, although another one has the same.
func TestWhyNotAfterTwoFailures(t *testing.T) {
	v := balancer.View{Self: one("n1", 3, 0), Nodes: []balancer.Node{one("n2", 0, 0)}, Processes: []balancer.Candidate{old(101, time.Minute), old(102, time.Minute)}}
	for _, c := range v.Processes {
		v.Attempts = append(v.Attempts, balancer.Attempt{Process: c.Process, To: "n2", At: time.Hour, Outcome: balancer.Failed})
	}
	for _, c := range v.Processes {
		_, _, why := balancer.WhyNot(balancer.NewDefault(), v, c.Process, time.Hour, rand.New(rand.NewPCG(1, 1)))
		if !strings.HasPrefix(why, c.Process.String()+" stays: its move to n2 failed") {
			t.Errorf("%v: %s", c.Process, why)
		}
	}
}
