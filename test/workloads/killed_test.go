package workloads

import (
	"fmt"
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
