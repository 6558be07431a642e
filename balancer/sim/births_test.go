package sim

import (
	"testing"
	"time"

	"mosix/balancer"
)

// A build of 200 jobs on four nodes: compilers leave at their birth, unless they have proved to be
// short, would mostly wait for home, or the link is too slow for them.
func TestBirths(t *testing.T) {
	for name, x := range map[string]struct {
		seconds, calls float64
		link           string
		least, most    int // jobs that leave at their birth
	}{"compilers": {2, 100, "gige", 100, 200}, "short": {0.1, 100, "gige", 0, 25}, "talkative": {2, 3000, "gige", 0, 10},
		"over a VPN": {0.6, 0, "vpn", 0, 0}} {
		r, err := Run(Config{Nodes: 4, Jobs: 200, Workers: 8, Lifetime: Fixed(x.seconds), Memory: Fixed(8 << 20), Policy: "default", Births: true, Calls: x.calls,
			Links: []balancer.Link{profiles[x.link]}})
		if err != nil {
			t.Fatal(err)
		}
		left := int(r.RemoteStartsPerProcess*200 + 0.5)
		if left < x.least || left > x.most || x.least > 0 && r.LastEndSeconds > 200*x.seconds/3 {
			t.Errorf("%s: %d jobs left at their birth, want %d to %d; the build took %.1f s", name, left, x.least, x.most, r.LastEndSeconds)
		}
	}
}

// Also on slow links the cluster is faster than without moves.
func TestLinksDoNoHarm(t *testing.T) {
	for _, names := range []string{"gige,gige,gige,wifi", "vpn"} {
		links, err := ParseLinks(names)
		if err != nil {
			t.Fatal(err)
		}
		conf := Config{Nodes: 8, Jobs: 500, Rho: 0.7, Links: links, Births: true, Seed: 1}
		without, _ := Run(conf)
		conf.Policy = "default"
		if with, err := Run(conf); err != nil || with.MeanSlowdown >= without.MeanSlowdown {
			t.Errorf("%s: mean slowdown %.2f, and %.2f without moves; %v", names, with.MeanSlowdown, without.MeanSlowdown, err)
		}
	}
}

func FuzzParseLinks(f *testing.F) {
	f.Add("gige, wifi,,vpn")
	f.Add("modem")
	f.Fuzz(func(t *testing.T, s string) {
		links, err := ParseLinks(s)
		if _, invalid := (Config{Links: links}).withDefaults(); err == nil && invalid != nil {
			t.Errorf("%q: %v", s, invalid)
		}
	})
}

// A long guest on n2 meets a job of that node. With a nice value it gives way, starves, and goes home.
func TestGuestsGiveWay(t *testing.T) {
	trace := []Work{{Home: 0, Work: 100}, {Home: 0, Work: 100}, {At: 30 * time.Second, Home: 1, Work: 20}}
	for nice, want := range map[int][2]float64{0: {38, 42}, 19: {20, 21}} {
		_, story, err := Tell(Config{Nodes: 2, Trace: trace, AtHome: true, Policy: "default", GuestNice: nice})
		if err != nil || len(story.Ended) != 3 {
			t.Fatal(story.Ended, err)
		}
		if took := story.Ended[0].Response; took < want[0] || took > want[1] {
			t.Errorf("nice %d: the job of n2 took %.1f s, want %v", nice, took, want)
		}
	}
}
