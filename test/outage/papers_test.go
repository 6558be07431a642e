package outage

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/node/api"
	"mosix/test/cluster"
)

// renew gives a node a new certificate while its agent runs.
func renew(t *testing.T, c *cluster.Cluster, node id.Node, valid time.Duration) (end time.Time) {
	t.Helper()
	a, err := identity.LoadAuthority(c.AuthorityDir())
	if err != nil {
		t.Fatal(err)
	}
	end = time.Now().Add(valid)
	if err := a.Admit(c.StateDir(node), node, valid); err != nil {
		t.Fatal(err)
	}
	return end
}

func status(t *testing.T, c *cluster.Cluster, at id.Node) api.Status {
	t.Helper()
	var st api.Status
	if err := c.Mosixctl(at, cluster.Root, &st, "status"); err != nil {
		t.Fatal(err)
	}
	return st
}

// warned reports whether the status of a node has a warning of kind what that contains words.
func warned(t *testing.T, c *cluster.Cluster, at id.Node, what, words string) bool {
	t.Helper()
	for _, w := range status(t, c, at).Warnings {
		if w.What == what && strings.Contains(w.Text, words) {
			return true
		}
	}
	return false
}

func stateOf(t *testing.T, c *cluster.Cluster, at, node id.Node) string {
	t.Helper()
	for _, n := range status(t, c, at).Nodes {
		if n.Name == node {
			return n.State
		}
	}
	return ""
}

// TestCertificateEnds replaces certificates by ones that soon expire. The agents must read them
// without a restart, and both sides must warn. After the expiry, a process that is away must be
// able to come home, whichever node's certificate it was, even after a restart of the agent.
func TestCertificateEnds(t *testing.T) {
	cluster.Parallel(t)
	// The process must come home by a move, even if an agent is slow to restart, and not from its copy.
	c := start(t, unprotected, "papers", 2, 2*time.Minute)
	c.ExpectErrors("The certificate of n1 ended", "The certificate of n2 ended")
	if ws := status(t, c, "n1").Warnings; len(ws) != 0 {
		t.Errorf("warnings with a certificate for a year: %v", ws)
	}
	for _, node := range []id.Node{"n2", "n1"} {
		other := map[id.Node]id.Node{"n1": "n2", "n2": "n1"}[node]
		pid, stays := spin(t, c, "n2"), spin(t, c, "")
		end := renew(t, c, node, 18*time.Second)
		until(t, c, 20*time.Second, "the node warns about its own certificate", func() bool {
			return warned(t, c, node, api.WarnCertificate, fmt.Sprintf("The certificate of %s ends in", node))
		})
		until(t, c, 20*time.Second, "the other node warns about it", func() bool { return warned(t, c, other, api.WarnCertificate, string(node)+" in ") })
		if v := metric(t, c, node, "mosix_certificate_expiry_timestamp_seconds"); v < float64(end.Unix())-2 || v > float64(end.Unix())+2 {
			t.Errorf("the metric says %f, it ends at %d", v, end.Unix())
		}
		until(t, c, 10*time.Second, "the log of the node warns", func() bool {
			return strings.Contains(agentLog(t, c, node), fmt.Sprintf(`level=WARN msg="The certificate of %s ends in`, node))
		})
		until(t, c, time.Until(end)+15*time.Second, "both have noticed that it has expired", func() bool {
			return stateOf(t, c, other, node) == api.NodeExpired && stateOf(t, c, node, node) == api.NodeExpired &&
				warned(t, c, node, api.WarnCertificate, fmt.Sprintf("The certificate of %s ended", node))
		})
		if r, err := c.Migrate("n1", cluster.User1, stays, "n2"); err != nil || r.Result != api.ResultRefused || len(r.Refusals) != 1 || r.Refusals[0].What != api.WarnCertificate {
			t.Errorf("a new process must not move to n2: %+v, %v", r, err)
		}
		if _, err := c.AgentKill(node); err != nil {
			t.Fatal(err)
		}
		if _, err := c.AgentStart(node); err != nil {
			t.Fatal(err)
		}
		if err := c.WaitAgent(node, time.Minute); err != nil {
			t.Fatal(err)
		}
		t0 := time.Now()
		r, err := c.Migrate("n1", cluster.User1, pid, api.ToHome)
		if err != nil || r.Result != api.ResultMoved {
			t.Errorf("move home, %v: %+v, %v\n%s", time.Since(t0), r, err, c.Says(pid))
		}
		if p, err := c.Process("n1", pid); err != nil || p.Where != "n1" || p.State != api.ProcessHome {
			t.Errorf("after the move home: %+v, %v", p, err)
		}
		renew(t, c, node, 365*24*time.Hour)
		until(t, c, 40*time.Second, "both are members again", func() bool {
			return stateOf(t, c, other, node) == api.NodeAlive && stateOf(t, c, node, node) == api.NodeAlive && stateOf(t, c, node, other) == api.NodeAlive
		})
		if r, err := c.Migrate("n1", cluster.User1, stays, "n2"); err != nil || r.Result != api.ResultMoved {
			t.Errorf("with a renewed certificate: %+v, %v", r, err)
		}
	}
}
