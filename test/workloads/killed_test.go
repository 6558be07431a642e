package workloads

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestKilledOnTheWayHome kills a process at home while it is coming home. The process must end, and
// so must its guest.
func TestKilledOnTheWayHome(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "killed", Nodes: 2})
	pid := startAway(t, c, "bash -c 'while :; do :; done'")
	point := ferry.AtComplete.Name()
	if err := c.Arm("n1", point+" block"); err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = c.Migrate("n1", cluster.User1, pid, api.ToHome) }() // this move fails
	if _, ok := wait.Until(wait.Patience, func() bool { return c.Hit("n1", point) }); !ok {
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
	if err := c.Disarm("n1"); err != nil {
		t.Fatal(err)
	}
	gone := func() bool {
		_, err := c.Process("n1", pid)
		return guests() == 0 && err != nil
	}
	took, ok := wait.Until(time.Minute, gone)
	t.Logf("after %v", took)
	if !ok {
		t.Errorf("%v after the process was killed at home, %d guests are on n2, and home still lists the process\n%s", took, guests(), c.Says(pid))
	}
}

// startPages starts a lab with a family of three on n1.
func startPages(t *testing.T, name string) (*cluster.Cluster, *Page) {
	t.Helper()
	w := Workload{Name: "page", Uses: []string{"page"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	// The quota keeps three endless loops from slowing other tests.
	c := cluster.Start(t, lab.Options{Name: name, Nodes: 2, CPUs: []float64{0.4}, Bind: files})
	page, err := StartPage(Node{Cluster: c, Name: "n1"}, fmt.Sprint("page-", name, os.Getpid()), 2)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(page.Stop)
	return c, page
}

// killAfterCommit moves the family to target, and calls kill when Commit has arrived there. kill ends
// the second member. The other two must then run on target.
func killAfterCommit(t *testing.T, c *cluster.Cluster, page *Page, target id.Node, kill func() error) {
	t.Helper()
	point := ferry.AtGotCommit.Name()
	if err := c.Arm(target, point+" block"); err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = c.Migrate("n1", cluster.User1, page.PID(), string(target), together) }() // the pages show the result
	if _, ok := wait.Until(time.Minute, func() bool { return c.Hit(target, point) }); !ok {
		t.Fatal("the family does not move")
	}
	if err := errors.Join(kill(), c.Disarm(target)); err != nil {
		t.Fatal(err)
	}
	for _, member := range []*Watched{page.All[0], page.All[2]} {
		if _, ok := wait.Until(30*time.Second, func() bool {
			since := time.Now()
			time.Sleep(200 * time.Millisecond)
			p, err := c.Process("n1", member.pid)
			running := member.Running(since)
			return err == nil && p.Where == target && len(running) == 1 && (running[0] == member.Home) == (target == "n1")
		}); !ok {
			t.Fatalf("process %d does not run on %s\n%s", member.pid, target, c.Says(member.pid))
		}
	}
}

func TestMemberKilledAsItComesHome(t *testing.T) {
	cluster.Parallel(t)
	c, page := startPages(t, "returns")
	moveToN2(t, c, page.PID(), together)
	killAfterCommit(t, c, page, "n1", func() error {
		shell(t, c, fmt.Sprint("kill -KILL ", page.All[1].pid))
		_, err := c.AgentKill("n2") // no reason for home to log an error
		return err
	})
}

func TestMemberKilledAsItArrives(t *testing.T) {
	cluster.Parallel(t)
	c, page := startPages(t, "arrives")
	killAfterCommit(t, c, page, "n2", func() error {
		_, err := c.Shell("n2", cluster.Root, fmt.Sprintf(`kill -KILL $(grep -shP '^NSpid:\t\d+\t%d$' /proc/[0-9]*/status | cut -f2)`, page.All[1].pid))
		return err
	})
}

// TestHostDiesBeforeRelease kills the host's agent after Commit, while the guests still depend on it.
// They have never run, so the family must continue at home, although it has no copy.
func TestHostDiesBeforeRelease(t *testing.T) {
	cluster.Parallel(t)
	c, page := startPages(t, "unreleased")
	point := ferry.BeforeRelease.Name()
	if err := c.Arm("n2", point+" block"); err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = c.Migrate("n1", cluster.User1, page.PID(), "n2", together) }() // the pages show the result
	if _, ok := wait.Until(wait.Patience, func() bool { return c.Hit("n2", point) }); !ok {
		t.Fatal("the family does not move")
	}
	time.Sleep(time.Second) // the host must not attach in this time
	if _, err := c.AgentKill("n2"); err != nil {
		t.Fatal(err)
	}
	for _, member := range page.All {
		runsAtHome := func() bool {
			since := time.Now()
			time.Sleep(200 * time.Millisecond)
			return slices.Equal(member.Running(since), []int{member.Home})
		}
		if _, ok := wait.Until(time.Minute, runsAtHome); !ok {
			t.Fatalf("process %d does not continue at home\n%s", member.pid, c.Says(member.pid))
		}
	}
}
