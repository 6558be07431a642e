package outage

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/home"
	"mosix/test/cluster"
)

// TestKilledWhileForking kills a guest when home has created its child and the host has not. The
// child has the short lease of a move. After that, no list may show it.
func TestKilledWhileForking(t *testing.T) {
	cluster.Parallel(t)
	// Only an unprotected guest forks on its host.
	c := start(t, unprotected, "forking", 2, 10*time.Minute)
	c.ExpectErrors("its host was lost")
	// The process forks when it gets SIGUSR1, because a bash cannot move in the middle of a fork.
	out, err := c.Shell("n1", cluster.User1, "bash -c 'trap \"(:)\" USR1; while :; do let i++; done' > /dev/null 2>&1 & echo $!")
	if err != nil {
		t.Fatal(err)
	}
	var pid int
	if _, err := fmt.Sscan(out, &pid); err != nil {
		t.Fatal(err)
	}
	if r, err := c.Migrate("n1", cluster.User1, pid, "n2"); err != nil || r.Result != api.ResultMoved {
		t.Fatalf("%+v, %v", r, err)
	}
	if err := c.Arm("n1", home.AtBirth.Name()+" delay 1s once"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Shell("n1", cluster.User1, fmt.Sprintf("kill -USR1 %d", pid)); err != nil {
		t.Fatal(err)
	}
	until(t, c, 20*time.Second, "it forks", func() bool { return c.Hit("n1", home.AtBirth.Name()) })
	if _, err := c.Shell("n1", cluster.User1, fmt.Sprintf("kill -KILL %d", pid)); err != nil {
		t.Fatal(err)
	}
	until(t, c, 20*time.Second, "the child is away", func() bool {
		return slices.ContainsFunc(listed(t, c), func(p id.HomePID) bool { return int(p) != pid })
	})
	took := until(t, c, 20*time.Second, "no process is away", func() bool { return len(listed(t, c)) == 0 })
	t.Logf("the child has ended after %v", took)
	if n := metric(t, c, "n1", "mosix_away"); n != 0 {
		t.Errorf("mosix_away is %g", n)
	}
}

// listed returns the processes that ps on n1 shows as away or moving.
func listed(t *testing.T, c *cluster.Cluster) (pids []id.HomePID) {
	t.Helper()
	var ps api.Processes
	if err := c.Mosixctl("n1", cluster.Root, &ps, "ps"); err != nil {
		t.Fatal(err)
	}
	for _, p := range ps.Processes {
		if p.Home == "n1" && p.State != api.ProcessHome {
			pids = append(pids, p.PID)
		}
	}
	return pids
}
