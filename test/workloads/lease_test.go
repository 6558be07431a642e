package workloads

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/lab"
	"mosix/node/home"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestFamilySharesFirstLease cuts the link while one member of a family waits for its long lease, and
// the others have theirs. All must outlive the short lease.
func TestFamilySharesFirstLease(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "page", Uses: []string{"page"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	var short time.Duration
	// The quota keeps three endless loops from slowing other tests.
	c := cluster.Start(t, lab.Options{Name: "lease", Nodes: 2, CPUs: []float64{0.5}, Bind: files, Configure: func(_ id.Node, c *config.Config) { short = time.Duration(c.MoveLease) }})
	page, err := StartPage(Node{Cluster: c, Name: "n1"}, fmt.Sprint("page-lease-", os.Getpid()), 2)
	if err != nil {
		t.Fatal(err)
	}
	defer page.Stop()
	point := home.BeforeGrant.Name()
	if err := c.Arm("n1", point+" delay 8s once"); err != nil {
		t.Fatal(err)
	}
	moveToN2(t, c, page.PID(), together)
	if _, ok := wait.Until(time.Minute, func() bool { return c.Hit("n1", point) }); !ok {
		t.Fatal("home grants no long lease")
	}
	time.Sleep(2 * time.Second) // the other members attach
	if err := errors.Join(c.Link("n1", "n2", true), c.Disarm("n1")); err != nil {
		t.Fatal(err)
	}
	time.Sleep(short + 2*time.Second)
	if err := c.Link("n1", "n2", false); err != nil {
		t.Fatal(err)
	}
	since := time.Now()
	for i, member := range page.All {
		if _, ok := wait.Until(30*time.Second, func() bool { return len(member.Running(since)) == 1 }); !ok {
			t.Errorf("member %d has %d running copies\n%s", i, len(member.Running(since)), c.Says(page.PID()))
		}
	}
}

// TestFamilyEndsAsOne loses the host when home has heard of two members, and both have ended there.
// The third must not continue at home, where the shared memory lacks their writes.
func TestFamilyEndsAsOne(t *testing.T) {
	cluster.Parallel(t)
	c, page := startPages(t, "asone")
	c.ExpectErrors("a process was killed: its host was lost")
	point := home.BeforeGrant.Name()
	if err := c.Arm("n1", point+" delay 8s once"); err != nil {
		t.Fatal(err)
	}
	moveToN2(t, c, page.PID(), together)
	var gone, atHome int
	await := func(limit time.Duration, done func() bool) {
		wait.Until(limit, func() bool {
			time.Sleep(500 * time.Millisecond)
			gone, atHome = 0, 0
			for _, member := range page.All {
				if st, err := procfs.Default.Stat(member.Home); err != nil || st.State == 'Z' {
					gone++
				} else if slices.Contains(member.Running(time.Now().Add(-400*time.Millisecond)), member.Home) {
					atHome++
				}
			}
			return done()
		})
	}
	await(time.Minute, func() bool { return c.Hit("n1", point) })
	if err := errors.Join(c.Arm("n1", point+" error"), c.KillGuests("n2")); err != nil {
		t.Fatal(err)
	}
	await(5*time.Second, func() bool { return gone >= 2 })
	_, killed := c.AgentKill("n2")
	if _, err := c.AgentStart("n2"); err != nil || killed != nil {
		t.Fatal(killed, err)
	}
	// On a busy machine home may have heard of none.
	if await(2*time.Minute, func() bool { return gone+atHome == 3 }); gone != 3 && atHome != 3 {
		t.Errorf("%d members have ended, and %d run at home\n%s", gone, atHome, c.Says(page.PID()))
	}
}
