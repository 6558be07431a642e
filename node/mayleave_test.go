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
	"mosix/node/rules"
)

// permitsWithRule returns permits with one rule for the program of this test, and the test's process.
func permitsWithRule(t *testing.T, keys string) (*permits, id.Process) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	shared := &base{name: "n1", conf: config.Config{StateDir: dir, Rules: filepath.Join(dir, "rules.toml")}, log: log}
	pm := &permits{base: shared, home: &home.Home{}, locks: locks.Open(filepath.Join(dir, "locks"), log),
		presence: &presence{}, targets: &targets{base: shared}}
	p, err := pm.locate(id.HomePID(os.Getpid()))
	if err := errors.Join(err, os.WriteFile(pm.conf.Rules, []byte("[[rule]]\ncommand = 'node*'\n"+keys), 0o600)); err != nil {
		t.Fatal(err)
	}
	pm.rules = rules.Open(rules.Options{Config: pm.current, Locks: pm.locks, Log: log, Event: pm.event})
	return pm, p
}

// A process that is still on its way counts for the limit of a rule, but not against itself.
func TestRuleCountsLeavers(t *testing.T) {
	pm, p := permitsWithRule(t, "most = 1")
	other := id.Process{Home: "n1", PID: 1}
	for outcome, may := range map[balancer.Outcome]bool{balancer.Pending: false, balancer.Refused: true} {
		v := balancer.View{Attempts: []balancer.Attempt{{Process: p, Outcome: outcome}}}
		if got := pm.mayLeave(other, leave.Start, pm.rules.ForPlanned(other, "node.test", nil), &v); got.Yes() != may {
			t.Errorf("outcome %v: %v", outcome, got)
		}
		if _, got := pm.judge(p, leave.Out, &v); !got.Yes() {
			t.Errorf("outcome %v, the process itself: %v", outcome, got)
		}
	}
}

// A process that is away against a rule returns to its host after a checkpoint, unless it was locked in between.
func TestOverruledReasonHidesNoOther(t *testing.T) {
	pm, p := permitsWithRule(t, "move = 'never'")
	if why := pm.veto(leave.Out, nil)(p); len(why) != 1 || why[0].Why != "The process stays: a rule of the administrator keeps it here." {
		t.Errorf("without a command: %v", why)
	}
	veto := pm.veto(leave.Out, pm.recheck(p, leave.Out))
	if why := veto(p); len(why) > 0 {
		t.Errorf("before the lock: %v", why)
	}
	pm.presence.own.Stay = true
	if why := veto(p); len(why) != 1 || !strings.Contains(why[0].Why, "mosixctl stay") {
		t.Errorf("after stay: %v", why)
	}
	if err := pm.locks.Lock(p); err != nil {
		t.Fatal(err)
	}
	if why := veto(p); len(why) != 1 || !strings.Contains(why[0].Why, "mosixctl lock") {
		t.Errorf("after the lock: %v", why)
	}
}
