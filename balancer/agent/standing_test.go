package agent

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/balancer"
	"mosix/internal/id"
)

// answers implements Checks with fixed answers, and counts the questions.
type answers struct {
	unable, soon, stays string
	barred              map[id.Node]string
	asked               int
}

func (a *answers) Unable() string   { a.asked++; return a.unable }
func (a *answers) EndsSoon() string { a.asked++; return a.soon }

func (a *answers) Rules() (map[id.Node]string, string) { a.asked++; return a.barred, a.stays }

func (a *answers) Exposure() Exposure { a.asked++; return Exposure{} }

func TestWhatHoldsACandidate(t *testing.T) {
	for _, tc := range []struct {
		s     Standing
		talk  *Talk
		check answers
		want  string // a part of the reason
		cheap bool   // no check is needed
	}{
		{},
		{s: Standing{Moving: true, Away: true}, want: "being moved", cheap: true},
		{s: Standing{Away: true, Locked: true}, want: "is away", cheap: true},
		{s: Standing{Locked: true, Stay: true}, talk: &Talk{}, want: "mosixctl lock", cheap: true},
		{s: Standing{Called: true}, want: "system call", cheap: true},
		{s: Standing{Stay: true}, want: "mosixctl stay", cheap: true},
		{talk: &Talk{}, want: "not been measured", cheap: true},
		{s: Standing{Account: Account{talk: 2, valid: time.Hour}}, want: "waited for home 2.0 s", cheap: true},
		{s: Standing{Account: Account{talk: 0.5, valid: time.Hour}}},
		{check: answers{unable: "device", soon: "nearly done"}, want: "device"},
		{check: answers{soon: "nearly done", stays: "rule"}, want: "nearly done"},
		{check: answers{stays: "rule"}, want: "rule"},
	} {
		c := balancer.Candidate{Residency: time.Minute}
		tc.s.Describe(&c, &balancer.View{}, tc.talk, &tc.check)
		if !strings.Contains(c.Unmovable, tc.want) || tc.want == "" && c.Unmovable != "" || tc.cheap != (tc.check.asked == 0) || c.Talk != tc.s.Account.talk {
			t.Errorf("%+v: held by %q after %d checks, talk %v", tc, c.Unmovable, tc.check.asked, c.Talk)
		}
	}
}

func TestRulesAndLinksBarNodes(t *testing.T) {
	v := balancer.View{Nodes: []balancer.Node{{Name: "near"}, {Name: "tagged"}, {Name: "far", Link: balancer.Link{RoundTrip: 20 * time.Millisecond}}}}
	var c balancer.Candidate
	Standing{}.Describe(&c, &v, &Talk{known: true, Sends: balancer.Rates{Calls: 1000}}, &answers{barred: map[id.Node]string{"tagged": "rule"}})
	if got := slices.Sorted(maps.Keys(c.Barred)); c.Unmovable != "" || !slices.Equal(got, []id.Node{"far", "tagged"}) {
		t.Errorf("held by %q, barred from %v", c.Unmovable, got)
	}
}

func TestHomeRefusesToPassOn(t *testing.T) {
	left := Standing{Away: true, Stay: true, Moves: 3, Account: Account{Price: time.Second}, Left: []balancer.Departure{{Node: "old", Ago: 9 * time.Second}, {Node: "last", Ago: 8 * time.Second}}}
	for _, tc := range []struct {
		s    Standing
		p    Pass
		want string
	}{
		{left, Pass{To: "new"}, ""},
		{left, Pass{To: "old"}, ""},
		{left, Pass{To: "last"}, "came-from-there"},
		{left, Pass{To: "new", EndsSoon: "soon"}, "nearly-done"},
		{left, Pass{To: "last", EndsSoon: "soon", Relief: true}, ""},
		{left, Pass{To: "new", Barred: "rule", Relief: true}, "not-for-it"},
		{Standing{Locked: true}, Pass{To: "new", Relief: true}, "locked"},
	} {
		if what, why := tc.s.Refuses(tc.p); what != tc.want || (why == "") != (what == "") {
			t.Errorf("%+v: got %q, %q", tc, what, why)
		}
	}
}
