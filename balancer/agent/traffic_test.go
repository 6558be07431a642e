package agent

import (
	"testing"
	"time"

	"mosix/balancer"
)

func TestTalk(t *testing.T) {
	type look struct {
		calls, bytes uint64
		children     uint64
		cpu          time.Duration
		stays        bool
	}
	tests := []struct {
		name  string
		looks []look
	}{
		{"computes", []look{{100, 1 << 20, 0, time.Second, true}, {102, 1 << 20, 0, 2 * time.Second, false}}},
		{"hashes a file in blocks of 32 KiB", []look{{1000, 32 << 20, 0, time.Second, true}, {2200, 70 << 20, 0, 1100 * time.Millisecond, true}}},
		{"reads at its start alone", []look{{0, 0, 0, time.Millisecond, true}, {1000, 1 << 20, 0, 50 * time.Millisecond, true}, {1001, 1 << 20, 0, time.Second, false}}},
		{"has hardly run since", []look{{0, 0, 0, time.Second, true}, {500, 0, 0, 1001 * time.Millisecond, true}, {501, 0, 0, 2 * time.Second, false}}},
		{"forks all the time", []look{{0, 0, 0, time.Second, true}, {0, 0, 300, 2 * time.Second, true}}},
		{"forks now and then", []look{{0, 0, 0, time.Second, true}, {0, 0, 3, 2 * time.Second, false}}},
		{"writes much later", []look{{0, 0, 0, time.Second, true}, {0, 0, 0, 2 * time.Second, false}, {0, 4 << 30, 0, 3 * time.Second, true}}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var x Talk
			for i, l := range tt.looks {
				var c balancer.Candidate
				x.Look(Traffic{Calls: l.calls, Bytes: l.bytes, Forks: l.children}, l.cpu, l.cpu)
				x.Describe(&c, &balancer.View{Nodes: []balancer.Node{{Name: "n2", Link: balancer.LinkOfCall(150 * time.Microsecond)}}})
				if (c.Unmovable != "") != l.stays {
					t.Errorf("look %d: %+v, want stays = %v", i, c, l.stays)
				}
			}
		})
	}
}

// The same traffic is harmless on one link, and bars another.
func TestTalkBarsSlowLinks(t *testing.T) {
	var x Talk
	x.Look(Traffic{}, time.Second, 0)
	x.Look(Traffic{Calls: 10, Bytes: 16 << 20}, 2*time.Second, time.Second)
	var c balancer.Candidate
	x.Describe(&c, &balancer.View{Nodes: []balancer.Node{{Name: "gige", Link: gige}, {Name: "vpn", Link: vpn}}})
	if c.Unmovable != "" || len(c.Barred) != 1 || c.Barred["vpn"] == "" {
		t.Errorf("%+v", c)
	}
}

// The clock shows that a guest waits, even if it gets almost no CPU time. Computing ends the phase.
func TestWaited(t *testing.T) {
	var x Talk
	for i, look := range []struct{ waited, cpu, want time.Duration }{ // totals after each second
		{0, time.Second, 0},
		{10 * time.Millisecond, 2 * time.Second, 0},
		{910 * time.Millisecond, 2001 * time.Millisecond, 900 * time.Millisecond},
		{1810 * time.Millisecond, 2002 * time.Millisecond, 1800 * time.Millisecond},
		{1900 * time.Millisecond, 2003 * time.Millisecond, 0}, // it mainly sleeps
		{2800 * time.Millisecond, 2004 * time.Millisecond, 900 * time.Millisecond},
		{2900 * time.Millisecond, 2904 * time.Millisecond, 0}, // it mainly computes
	} {
		x.Look(Traffic{Calls: 50 * uint64(i), Waited: look.waited}, look.cpu, time.Duration(i)*time.Second)
		if x.Waited != look.want || look.want > 0 && x.Share(balancer.Link{}) <= talkMost {
			t.Errorf("after %d s: waited %v, want %v; share %.1f", i, x.Waited, look.want, x.Share(balancer.Link{}))
		}
	}
}

// TestWaitingAtABusyHome: a guest whose calls mostly wait for a processor at home is not taken for idle.
func TestWaitingAtABusyHome(t *testing.T) {
	for calls, want := range map[uint64]time.Duration{1000: 900 * time.Millisecond, 20: 0} {
		var talk Talk
		for n := time.Duration(1); n <= 10; n++ {
			talk.Look(Traffic{Calls: uint64(n) * calls, Waited: n * 100 * time.Millisecond}, n*10*time.Millisecond, n*time.Second)
		}
		if talk.Waited != want {
			t.Errorf("with %d calls per second it has waited %v; want %v", calls, talk.Waited, want)
		}
	}
}
