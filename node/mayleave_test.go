package node

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mosix/balancer"
	"mosix/balancer/leave"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/node/home"
	"mosix/node/locks"
)

// nodeWithRule returns a node with one rule for the program of this test, and the test's process.
func nodeWithRule(t *testing.T, keys string) (*Node, id.Process) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	n := &Node{name: "n1", conf: config.Config{StateDir: dir, Rules: filepath.Join(dir, "rules.toml")}, log: log, home: &home.Home{},
		locks: locks.Open(filepath.Join(dir, "locks"), log)}
	p, err := n.locate(id.HomePID(os.Getpid()))
	if err := errors.Join(err, os.WriteFile(n.conf.Rules, []byte("[[rule]]\ncommand = 'node*'\n"+keys), 0o600)); err != nil {
		t.Fatal(err)
	}
	n.openRules()
	return n, p
}

// A process that is still on its way counts for the limit of a rule, but not against itself.
func TestRuleCountsLeavers(t *testing.T) {
	n, p := nodeWithRule(t, "most = 1")
	other := id.Process{Home: "n1", PID: 1}
	for outcome, may := range map[balancer.Outcome]bool{balancer.Pending: false, balancer.Refused: true} {
		v := balancer.View{Attempts: []balancer.Attempt{{Process: p, Outcome: outcome}}}
		if got := n.mayLeave(other, leave.Start, n.rules.ForPlanned(other, "node.test", nil), &v); got.Yes() != may {
			t.Errorf("outcome %v: %v", outcome, got)
		}
		if _, got := n.judge(p, leave.Out, &v); !got.Yes() {
			t.Errorf("outcome %v, the process itself: %v", outcome, got)
		}
	}
}

// A process that is away against a rule returns to its host after a checkpoint, unless it was locked in between.
func TestOverruledReasonHidesNoOther(t *testing.T) {
	n, p := nodeWithRule(t, "move = 'never'")
	if why := n.veto(leave.Out, nil)(p); len(why) != 1 || why[0].Why != "The process stays: a rule of the administrator keeps it here." {
		t.Errorf("without a command: %v", why)
	}
	veto := n.veto(leave.Out, n.recheck(p, leave.Out))
	if why := veto(p); len(why) > 0 {
		t.Errorf("before the lock: %v", why)
	}
	n.own.Stay = true
	if why := veto(p); len(why) != 1 || !strings.Contains(why[0].Why, "mosixctl stay") {
		t.Errorf("after stay: %v", why)
	}
	if err := n.locks.Lock(p); err != nil {
		t.Fatal(err)
	}
	if why := veto(p); len(why) != 1 || !strings.Contains(why[0].Why, "mosixctl lock") {
		t.Errorf("after the lock: %v", why)
	}
}
