package workloads

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestOtherPolicies: each policy that a user can choose instead of the default relieves a busy node.
func TestOtherPolicies(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"mosix", "hbd", "opportunity", "random"} {
		t.Run(policy, func(t *testing.T) {
			cluster.Parallel(t)
			c := cluster.Start(t, lab.Options{Name: "policy", Nodes: 2, CPUs: []float64{0.4}, Policy: policy})
			if _, err := c.Shell("n1", cluster.User1, "for i in 1 2 3; do "+spin+" >/dev/null 2>&1 & done"); err != nil {
				t.Fatal(err)
			}
			if _, ok := wait.Until(2*time.Minute, func() bool {
				var ps api.Processes
				return c.Get("n1", "/v1/processes", &ps) == nil && slices.ContainsFunc(ps.Processes, func(p api.Process) bool { return p.Where == "n2" })
			}); !ok {
				why, err := c.Shell("n1", cluster.User1, "mosixctl why-not 2>&1")
				t.Errorf("none of three busy processes has left: %s (%v)", why, err)
			}
		})
	}
}

// TestMigrateToBest: best is a node that takes guests. Without one, the process stays.
func TestMigrateToBest(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "best", Nodes: 3})
	migrateWithout := func(node id.Node) api.MigrateResult {
		t.Helper()
		out, err := c.Shell("n1", cluster.User1, "sleep 600 >/dev/null 2>&1 & until grep -q sleep /proc/$!/comm; do :; done; echo $!")
		pid, _ := strconv.Atoi(out)
		if err = errors.Join(err, c.Command(node, cluster.Root, "mosixctl", "block").Run()); err != nil {
			t.Fatal(err)
		}
		if _, ok := wait.Until(time.Minute, func() bool {
			var st api.Status
			return c.Get("n1", "/v1/status", &st) == nil && nodeOf(st, node).Blocked
		}); !ok {
			t.Fatalf("n1 has not learned that %s is blocked", node)
		}
		r, err := c.Migrate("n1", cluster.User1, pid, api.ToBest)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	if r := migrateWithout("n2"); r.Result != api.ResultMoved || r.To != "n3" {
		t.Errorf("with n2 blocked: %+v, want a move to n3", r)
	}
	if r := migrateWithout("n3"); r.Result != api.ResultRefused || !strings.Contains(r.Refusals.String(), "blocked") {
		t.Errorf("with both blocked: %+v, want a refusal that says so", r)
	}
}
