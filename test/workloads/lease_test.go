package workloads

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/home"
	"mosix/test/cluster"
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
	moveToN2(t, c, page.PID())
	if _, ok := cluster.Until(time.Minute, func() bool { return c.Hit("n1", point) }); !ok {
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
		if _, ok := cluster.Until(30*time.Second, func() bool { return len(member.Running(since)) == 1 }); !ok {
			t.Errorf("member %d has %d running copies\n%s", i, len(member.Running(since)), c.Says(page.PID()))
		}
	}
}
