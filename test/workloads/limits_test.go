package workloads

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestUserLimitAfterRestart: a new agent on the host counts adopted guests for their user.
func TestUserLimitAfterRestart(t *testing.T) {
	// The next agent must serve the guests. A protected one may continue from its copy instead.
	c := cluster.Start(t, lab.Options{Name: "userlimit", Nodes: 2, Protect: unprotected, Policy: "none",
		Configure: func(_ id.Node, c *config.Config) { c.Guests.User.Most = 2 }})
	start := func(as lab.As, line string) int {
		out, err := c.Shell("n1", as, line+" > /dev/null 2>&1 & echo $!")
		pid, err2 := strconv.Atoi(strings.TrimSpace(out))
		if err != nil || err2 != nil {
			t.Fatalf("%q, %v, %v", out, err, err2)
		}
		return pid
	}
	// move repeats a move to n2 until it succeeds, or the limit refuses it.
	move := func(as lab.As, pid int) (moved bool) {
		var r api.MigrateResult
		var err error
		if _, ok := wait.Until(time.Minute, func() bool {
			r, err = c.Migrate("n1", as, pid, "n2")
			return err == nil && (r.Result == api.ResultMoved || strings.Contains(r.Refusals.String(), "at most 2"))
		}); !ok {
			t.Fatalf("move %d: %+v, %v", pid, r, err)
		}
		return r.Result == api.ResultMoved
	}
	for range 2 {
		if !move(cluster.User1, start(cluster.User1, "sleep 600")) {
			t.Fatal("one of the first two guests was refused")
		}
	}
	if _, err := c.AgentKill("n2"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.AgentStart("n2"); err != nil {
		t.Fatal(err)
	}
	if move(cluster.User1, start(cluster.User1, "sleep 600")) {
		t.Error("a third guest of user1 was accepted")
	}
	if user2 := (lab.As{User: "user2"}); !move(user2, start(user2, "sleep 600")) {
		t.Error("the first guest of user2 was refused")
	}
}
