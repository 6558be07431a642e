package agent

import (
	"fmt"
	"testing"
	"time"

	"mosix/balancer"
	"mosix/internal/id"
)

var (
	gige = balancer.Link{RoundTrip: 300 * time.Microsecond, Bandwidth: 110e6}
	vpn  = balancer.Link{RoundTrip: 20 * time.Millisecond, Bandwidth: 3.4e6}
)

func viewOf(own float64, peers int) balancer.View {
	v := balancer.View{Self: balancer.Node{Name: "n0", CPUs: 1, Speed: 1, True: own}}
	for i := range peers {
		v.Nodes = append(v.Nodes, balancer.Node{Name: id.Node(fmt.Sprint("n", i+1)), CPUs: 1, Speed: 1})
	}
	return v
}

// probeAll probes as long as a link is due, and returns the number of probes.
func probeAll(ls Links, v balancer.View, got balancer.Link, now time.Duration) (n int) {
	for to := ls.Due(v, now); to != ""; to = ls.Due(v, now) {
		ls.Probed(to, got, now)
		n++
	}
	return n
}

// An idle node probes a few links once. A busy one probes all, less and less often.
func TestProbesAreRare(t *testing.T) {
	ls, idle, busy := Links{}, 0, 0
	for now := time.Second; now < time.Hour; now += time.Second {
		idle += probeAll(ls, viewOf(0, 40), gige, now)
	}
	if idle != eagerLinks || ls.To("n40") != unmeasured || ls.To("n1") != gige {
		t.Errorf("%d probes of an idle node; links %v and %v", idle, ls.To("n1"), ls.To("n40"))
	}
	for now := time.Hour; now < 2*time.Hour; now += time.Second {
		busy += probeAll(ls, viewOf(3, 40), gige, now)
	}
	if busy > 40*11 || ls.To("n40") != gige {
		t.Errorf("%d probes of a busy node; link %v", busy, ls.To("n40"))
	}
}

// Gossip and transfers both show that a link has become slow. It is priced so at once, and probed again.
func TestLinkChanges(t *testing.T) {
	for name, notice := range map[string]func(Links){
		"gossip":   func(ls Links) { ls.Pinged("n1", vpn.RoundTrip); ls.Pinged("n1", vpn.RoundTrip) },
		"transfer": func(ls Links) { ls.Carried("n1", 3.4e6, time.Second) },
	} {
		ls, v := Links{}, viewOf(3, 1)
		for now := time.Second; now < time.Hour; now += time.Second {
			probeAll(ls, v, gige, now)
		}
		ls.Probed("n1", gige, time.Hour)
		ls.Carried("n1", 1<<30, time.Second) // it only filled the buffers quickly
		ls.Pinged("n1", 600*time.Microsecond)
		if soon := time.Hour + firstHold; ls.Due(v, soon) != "" || ls.To("n1") != gige {
			t.Errorf("%s: an unchanged link is %v", name, ls.To("n1"))
		}
		notice(ls)
		if got := ls.To("n1"); got.RoundTrip < 19*time.Millisecond && got.Bandwidth != vpn.Bandwidth || probeAll(ls, v, vpn, time.Hour+firstHold) != 1 || ls.To("n1") != vpn {
			t.Errorf("%s: %v, and later %v", name, got, ls.To("n1"))
		}
	}
}

// The round trip follows the quick calls: slow ones come from a busy node, not from the network.
func TestQuickCallsCount(t *testing.T) {
	ls := Links{}
	for i := range 40 {
		ls.Called("n2", 200*time.Microsecond+time.Duration(i%2*i)*time.Millisecond)
	}
	ls.Called("n3", time.Hour)
	ls.Called("n4", -time.Hour) // as if the clock was set back
	for node, want := range map[id.Node]time.Duration{"n2": 200 * time.Microsecond, "n3": time.Second, "n4": 0} {
		if got := ls.Measured(node).RoundTrip; got != want {
			t.Errorf("%s: %v, want %v", node, got, want)
		}
	}
}

// A probe beside a move would measure only a part of the link.
func TestNoProbeDuringAMove(t *testing.T) {
	ls, v := Links{}, viewOf(3, 2)
	ls.Probed("n1", gige, 0)
	v.Attempts = []balancer.Attempt{{To: "n1", Outcome: balancer.Pending}}
	if probeAll(ls, v, vpn, time.Hour); ls.To("n1") != gige || ls.To("n2") != vpn {
		t.Errorf("the known link is %v, and the new one %v", ls.To("n1"), ls.To("n2"))
	}
	if v.Attempts[0].Outcome = balancer.Moved; ls.Due(v, time.Hour) != "n1" {
		t.Error("no probe is due after the move")
	}
}
