package workloads

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// startAway starts a command of user1 on n1 and moves it to n2. It is killed at the end of the
// test.
func startAway(t *testing.T, c *cluster.Cluster, command string) (pid int) {
	t.Helper()
	out, err := c.Shell("n1", cluster.User1, command+" > /dev/null 2>&1 & echo $!")
	pid, err2 := strconv.Atoi(strings.TrimSpace(out))
	if err != nil || err2 != nil {
		t.Fatalf("%q, %v, %v", out, err, err2)
	}
	t.Cleanup(func() { _, _ = c.Shell("n1", cluster.User1, fmt.Sprintf("kill -KILL %d", pid)) })
	if r, err := c.Migrate("n1", cluster.User1, pid, "n2"); err != nil || r.Result != api.ResultMoved {
		t.Fatalf("%v: %s %v %s", err, r.Result, r.Refusals, r.Error)
	}
	return pid
}

// TestLookedAt checks that a process that is away comes home when a debugger attaches to it, and
// when another process sets a limit that the guest's kernel enforces.
func TestLookedAt(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "looked-at", Uses: []string{"attacher"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "looked", Nodes: 2, Bind: files})
	for name, look := range map[string]string{"debugger": Program("attacher") + " %d", "limit": "prlimit --pid %d --data=500000000"} {
		t.Run(name, func(t *testing.T) {
			pid := startAway(t, c, "sleep 300")
			time.Sleep(1200 * time.Millisecond) // until home has read its limits
			if p, err := c.Process("n1", pid); err != nil || p.Where != "n2" {
				t.Fatalf("the process is at %q before the test has disturbed it: %v", p.Where, err)
			}
			if _, err := c.Shell("n1", cluster.User1, fmt.Sprintf(look, pid)); err != nil {
				t.Fatal(err)
			}
			_, home := wait.Until(20*time.Second, func() bool {
				p, err := c.Process("n1", pid)
				return err == nil && p.Where == "n1"
			})
			if !home {
				t.Fatalf("the process did not come home\n%s", c.Says(pid))
			}
		})
	}
}
