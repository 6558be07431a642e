package outage

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/test/cluster"
)

// sleeper starts a process on home that sleeps.
func sleeper(t *testing.T, c *cluster.Cluster, home id.Node) int {
	t.Helper()
	return background(t, c, home, "sleep 600")
}

func send(t *testing.T, c *cluster.Cluster, home id.Node, pid int, to string) {
	t.Helper()
	if r, err := c.Migrate(home, cluster.User1, pid, to); err != nil || r.Result != api.ResultMoved {
		t.Fatalf("%v: %s %v %s", err, r.Result, r.Refusals, r.Error)
	}
}

// place returns the node on which a process runs, or "" if it has ended.
func place(c *cluster.Cluster, home id.Node, pid int) id.Node {
	p, _ := c.Process(home, pid)
	return p.Where
}

// awaitHome waits until a process of n1 is at home and can move again. Home records a homecoming only
// after it has told the host that the process runs.
func awaitHome(t *testing.T, c *cluster.Cluster, pid int) {
	t.Helper()
	until(t, c, time.Minute, fmt.Sprint("process ", pid, " is at home"), func() bool {
		p, err := c.Process("n1", pid)
		return err == nil && p.State == api.ProcessHome
	})
}

// TestEvacuate empties n2 from n1, while one more guest is arriving there.
func TestEvacuate(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "evacuate", Nodes: 2})
	guest, late, own := spin(t, c, "n2"), sleeper(t, c, "n1"), sleeper(t, c, "n2")
	send(t, c, "n2", own, "n1")
	if out, err := c.Shell("n2", cluster.User1, "mosixctl evacuate 2>&1"); err == nil || !strings.Contains(out, "only root") {
		t.Errorf("an ordinary user: %v: %s", err, out)
	}
	if err := c.Arm("n1", ferry.AtRound.Name()+" block"); err != nil {
		t.Fatal(err)
	}
	move := c.Command("n1", cluster.User1, "mosixctl", "migrate", fmt.Sprint(late), "n2")
	if err := move.Start(); err != nil {
		t.Fatal(err)
	}
	until(t, c, time.Minute, "n2 has accepted the late guest", func() bool { return c.Hit("n1", ferry.AtRound.Name()) })
	var st api.OwnerState
	if err := c.Mosixctl("n1", cluster.Root, &st, "evacuate", "--node", "n2"); err != nil {
		t.Fatal(err)
	}
	if st.Moved != 2 || st.Guests+st.Away+len(st.Left) != 0 || !st.Blocked || !st.Stay || place(c, "n2", own) != "n2" {
		t.Errorf("%+v", st)
	}
	awaitHome(t, c, guest)
	if err := c.Disarm("n1"); err != nil {
		t.Fatal(err)
	}
	if err := move.Wait(); err == nil || place(c, "n1", late) != "n1" {
		t.Errorf("the late guest is on %q: %v", place(c, "n1", late), err)
	}
	if !slices.ContainsFunc(st.Jobs, func(p api.Process) bool { return int(p.PID) == own && p.Command == "sleep 600" }) {
		t.Errorf("process %d is missing from what a reboot would end: %+v", own, st.Jobs)
	}
	if out, err := c.Shell("n2", cluster.Root, "mosixctl evacuate"); err != nil || !strings.Contains(out, "0 processes moved") {
		t.Errorf("a second time: %v: %s", err, out)
	}
	if err := c.Mosixctl("n2", cluster.Root, &st, "unblock"); err != nil || st.Blocked || st.Stay {
		t.Errorf("after unblock: %+v, %v", st, err)
	}
}
