package contain

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/test/cluster"
)

var (
	asSecond = []string{"bwrap", "--unshare-all", "--dev-bind", "/", "/", "--proc", "/proc"}
	asInit   = append(slices.Clone(asSecond), "--as-pid-1")
)

// restart kills the agents of the nodes, and starts new ones.
func restart(t *testing.T, c *cluster.Cluster, nodes ...id.Node) {
	t.Helper()
	for _, n := range nodes {
		_, err := c.AgentKill(n)
		must(t, err)
	}
	for _, n := range nodes {
		_, err := c.AgentStart(n)
		must(t, errors.Join(err, c.WaitAgent(n, patience)))
	}
	must(t, c.WaitReady(patience, nil))
}

// like gives b and unmoved the same commands, and compares the answers.
func (b *box) like(unmoved *box, commands ...string) {
	b.t.Helper()
	for _, c := range commands {
		if c == "thread" || c == "child" {
			b.want(c, unmoved.ask(c))
		} else {
			b.want(c, unmoved.ask(c))
		}
	}
}

// level makes threads until both containers have used the same PIDs. runc uses a varying number for its own threads.
func (b *box) level(other *box) {
	b.t.Helper()
	next := func(x *box) (tid int) {
		if _, err := fmt.Sscanf(x.ask("thread"), "thread %d", &tid); err != nil {
			x.fail("thread: %v", err)
		}
		return tid
	}
	for own, its := next(b), next(other); own != its; {
		if own < its {
			own = next(b)
		} else {
			its = next(other)
		}
	}
}

// tour moves b about. It must answer like unmoved, which is in a container of the same kind.
func (b *box) tour(unmoved *box) {
	b.t.Helper()
	all := []string{"pid", "stat", "thread", "kill 10", "raise 10", "handled", "work 3"}
	b.like(unmoved, "idle", "catch 10")
	b.move("n2")
	b.like(unmoved, all...)
	b.like(unmoved, "idle")
	b.isOn("n2")
	b.move(api.ToHome)
	b.like(unmoved, all...)
	b.move("n2")
	b.like(unmoved, "child")
	b.awaitHome()
	b.move("n2")
	b.like(unmoved, all...)
	b.isOn("n2")
}

func TestNested(t *testing.T) {
	for name, launcher := range map[string][]string{"init": asInit, "second": asSecond} {
		t.Run(name, func(t *testing.T) {
			c := up(t, lab.Options{}, "bwrap")
			b, unmoved := start(t, c, launcher...), start(t, c, launcher...)
			if r := b.migrate(lab.As{User: "user2"}, "n2"); len(r.Refusals) != 1 || r.Refusals[0].What != eligible.NotTraceable {
				t.Errorf("a move by another user: %+v", r)
			}
			b.tour(unmoved)
			b.await("a copy", func() bool { return b.row().Protected() })
			must(t, syscall.Kill(b.guest(), syscall.SIGKILL))
			b.like(unmoved, "pid", "thread", "handled")
			b.awaitHome()
			b.move("n2")
			b.dies("crash 0", 139)
		})
	}
}

// TestOwnRequest: a program in a sandbox names itself by its inner PID.
func TestOwnRequest(t *testing.T) {
	c := up(t, lab.Options{}, "bwrap")
	out, err := c.Command("n1", cluster.User1, asInit[0], slices.Concat(asInit[1:], []string{"mosixctl", "explain", "1"})...).CombinedOutput()
	if !strings.Contains(string(out), "mosixctl explain 1") {
		t.Errorf("%v: %s", err, out)
	}
}

// TestTwoInits: each is PID 1 on the same host, ignores what an init ignores, and outlives both agents.
// It also runs without protection, where no copy can make up for a guest that the next agent loses.
func TestTwoInits(t *testing.T) {
	for _, protect := range []string{"on", "off"} {
		t.Run(protect, func(t *testing.T) {
			c := up(t, lab.Options{Protect: protect}, "bwrap")
			both := []*box{start(t, c, asInit...), start(t, c, asInit...)}
			for _, b := range both {
				b.want("idle", "ok")
				b.move("n2")
			}
			restart(t, c, "n1", "n2")
			for _, b := range both {
				b.want("kill 15", "ok")
				_, err := c.Shell("n1", cluster.User1, fmt.Sprint("kill ", b.pid))
				must(t, err)
				b.want("pid", "pid 1 tid 1 parent 0")
				b.want("thread", "thread 3")
				b.isOn("n2")
				b.move(api.ToHome)
				b.want("thread", "thread 4")
			}
		})
	}
}
