package workloads

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"mosix/lab"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/test/cluster"
)

// TestKilledOnTheWayHome kills a process at home while it is coming home. The process must end, and
// so must its guest.
func TestKilledOnTheWayHome(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "killed", Nodes: 2})
	pid := startAway(t, c, "bash -c 'while :; do :; done'")
	point := ferry.AtComplete.Name()
	if err := c.Arm("n1", point+" delay 1s once"); err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = c.Migrate("n1", cluster.User1, pid, api.ToHome) }() // this move fails
	if _, ok := cluster.Until(10*time.Second, func() bool { return c.Hit("n1", point) }); !ok {
		t.Fatal("the process is not coming home")
	}
	if _, err := c.Shell("n1", cluster.User1, fmt.Sprintf("kill -KILL %d", pid)); err != nil {
		t.Fatal(err)
	}
	guests := func() int {
		var st api.Status
		if err := c.Mosixctl("n2", cluster.User1, &st, "status"); err != nil {
			t.Fatal(err)
		}
		return nodeOf(st, "n2").Guests
	}
	if n := guests(); n != 1 {
		t.Errorf("%d guests are on n2 while the process is coming home", n)
	}
	gone := func() bool {
		time.Sleep(200 * time.Millisecond) // each look starts mosixctl twice
		_, err := c.Process("n1", pid)
		return guests() == 0 && err != nil
	}
	took, ok := cluster.Until(time.Minute, gone)
	t.Logf("after %v", took)
	if !ok {
		t.Errorf("%v after the process was killed at home, %d guests are on n2, and home still lists the process\n%s", took, guests(), c.Says(pid))
	}
}

// TestKilledAfterCommit kills the host's agent and a member of a family, when home is about to let the
// family run. The others must run at home, and no error may be logged.
func TestKilledAfterCommit(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "page", Uses: []string{"page"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	// The quota keeps three endless loops from slowing other tests.
	c := cluster.Start(t, lab.Options{Name: "committed", Nodes: 2, CPUs: []float64{0.4}, Bind: files})
	page, err := StartPage(Node{Cluster: c, Name: "n1"}, fmt.Sprint("page-commit-", os.Getpid()), 2)
	if err != nil {
		t.Fatal(err)
	}
	defer page.Stop()
	moveToN2(t, c, page.PID())
	point := ferry.AtGotCommit.Name()
	if err := c.Arm("n1", point+" block"); err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = c.Migrate("n1", cluster.User1, page.PID(), api.ToHome) }() // the pages show the result
	if _, ok := cluster.Until(time.Minute, func() bool { return c.Hit("n1", point) }); !ok {
		t.Fatal("the family is not coming home")
	}
	if _, err := c.AgentKill("n2"); err != nil {
		t.Fatal(err)
	}
	shell(t, c, fmt.Sprint("kill -KILL ", page.All[1].pid))
	if err := c.Disarm("n1"); err != nil {
		t.Fatal(err)
	}
	since := time.Now()
	for _, member := range []*Watched{page.All[0], page.All[2]} {
		if _, ok := cluster.Until(30*time.Second, func() bool {
			p, err := c.Process("n1", member.pid)
			return err == nil && p.State == api.ProcessHome && slices.Equal(member.Running(since), []int{member.Home})
		}); !ok {
			t.Errorf("process %d does not run at home\n%s", member.pid, c.Says(member.pid))
		}
	}
}
