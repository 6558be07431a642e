package outage

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/lab/link"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/test/cluster"
)

// TestOwnerReturns: on a link that is too slow for their memory, all guests stop computing before any has
// left. The protected ones continue from their copies, and the unprotected one arrives later.
func TestOwnerReturns(t *testing.T) {
	cluster.Parallel(t)
	feature.Need(t, feature.PagemapScan)
	c := linked(t, lab.Options{Name: "returns", Protect: "on", CPUs: []float64{0.5}, NoAgents: true, Configure: func(_ id.Node, c *config.Config) { c.Rules = "/tmp/rules.toml" }})
	asRoot(t, c, "n1", `cp $(command -v scribble) /tmp/bare && printf '[[rule]]\ncommand = "bare"\nprotect = "off"\n' > /tmp/rules.toml`)
	_, err1 := c.AgentStart("n1")
	_, err2 := c.AgentStart("n2")
	if err := errors.Join(err1, err2, c.WaitReady(time.Minute, nil)); err != nil {
		t.Fatal(err)
	}
	var all []scribbler
	for _, program := range append(slices.Repeat([]string{"scribble"}, 9), "/tmp/bare") { // more than a command moves at once
		s := scribbleWith(t, c, program+" 12 1 random")
		s.move("n2")
		all = append(all, s)
	}
	guests, err := c.Guests("n2")
	if err != nil || len(guests) != len(all) {
		t.Fatalf("the guests are %v: %v", guests, err)
	}
	shape(t, c, "fast", func(s *link.Shape) { s.Rate, s.Queue = 10*link.Mbit, 200*time.Millisecond })
	asRoot(t, c, "n2", "mosixctl owner here")
	until(t, c, time.Minute, "all guests are there and stopped", func() bool {
		return !slices.ContainsFunc(guests, func(pid int) bool { return cluster.Measure(pid).State != 't' })
	})
	until(t, c, time.Minute, "only the unprotected guest is left", func() bool {
		left, err := c.Guests("n2")
		return err == nil && len(left) == 1
	})
	shape(t, c, "fast", func(s *link.Shape) { *s = link.Shape{} })
	for _, s := range all {
		s.end("n1")
	}
	if got := strings.Count(events(t, c, api.EventTakeover), "\n"); got != len(all)-1 {
		t.Errorf("%d takeovers:\n%s", got, events(t, c, api.EventTakeover))
	}
	var ms api.Moves
	if err := c.Mosixctl("n1", cluster.Root, &ms, "moves"); err != nil {
		t.Fatal(err)
	}
	tries := slices.DeleteFunc(ms.Moves, func(m api.Move) bool { return int(m.PID) != all[len(all)-1].pid || m.Cause != api.CauseOwner })
	// The other moves can stall the first attempt. The host then makes an ordinary one: see yieldWhole.
	stalled := len(tries) > 1 && strings.Contains(tries[0].Error, "received nothing from the other agent")
	if !slices.ContainsFunc(tries, func(m api.Move) bool {
		return m.Result == api.ResultMoved && (m.Strategy == api.StopAndCopy || stalled)
	}) {
		t.Errorf("the unprotected guest did not stand still for its whole move: %+v", tries)
	}
}

// TestOwnerReturnsWithoutHome: a protected guest whose home does not answer is gone after one attempt.
func TestOwnerReturnsWithoutHome(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "homeless", Protect: "on"})
	send(t, c, "n1", sleeper(t, c, "n1"), "n2")
	if err := c.Link("n1", "n2", true); err != nil {
		t.Fatal(err)
	}
	asRoot(t, c, "n2", "mosixctl owner here")
	until(t, c, time.Minute, "the guest has gone", func() bool { return strings.Contains(asRoot(t, c, "n2", "mosixctl events"), "1 guests went") })
	if out := asRoot(t, c, "n2", "mosixctl ps -q"); out != "" {
		t.Errorf("n2 still lists %s", out)
	}
}

// TestStopWithoutHomecoming: an agent that stops leaves no protected guest behind, even if its moves fail.
func TestStopWithoutHomecoming(t *testing.T) {
	cluster.Parallel(t)
	c := linked(t, lab.Options{Name: "dismiss", Protect: "on"})
	s := scribble(t, c, "4 0 random")
	s.move("n2")
	if err := c.Arm("n2", ferry.AtOffer.Name()+" error"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.AgentStop("n2"); err != nil {
		t.Fatal(err)
	}
	if left, err := c.Guests("n2"); err != nil || slices.ContainsFunc(left, func(pid int) bool { return cluster.Measure(pid).Bytes > 4<<20 }) {
		t.Errorf("a guest is left among %v: %v", left, err)
	}
	s.end("n1")
}
