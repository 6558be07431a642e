package outage

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
	"mosix/test/cluster"
)

// TestHostSwitchedOff switches a host off. Home must say at once that the host is silent and until
// when its processes may return, and then report their end.
func TestHostSwitchedOff(t *testing.T) {
	cluster.Parallel(t)
	const lease = 20 * time.Second
	// Only a process without a copy is lost with its host.
	c := start(t, unprotected, "off", 2, lease)
	c.ExpectErrors("its host was lost")
	var pids []int
	for range 3 {
		pids = append(pids, spin(t, c, "n2"))
	}
	switchOff(t, c, "n2")
	off := time.Now()

	took := until(t, c, lease/2, "ps shows that the host is silent", func() bool {
		for _, pid := range pids {
			if p, err := c.Process("n1", pid); err != nil || p.SilentSinceUnixMS == 0 {
				return false
			}
		}
		return true
	})
	t.Logf("home has noticed after %v", took)
	p, err := c.Process("n1", pids[0])
	if err != nil {
		t.Fatal(err)
	}
	end := time.UnixMilli(p.ReturnsUntilUnixMS)
	if d := end.Sub(off); d < lease-4*time.Second || d > lease+2*time.Second {
		t.Errorf("the process may return until %v after the host was switched off, but the lease is %v", d, lease)
	}
	if p.State != api.ProcessAway || p.Where != "n2" {
		t.Errorf("state %s at %s", p.State, p.Where)
	}
	var e api.Explanation
	if err := c.Mosixctl("n1", cluster.User1, &e, "explain", fmt.Sprint(pids[0])); err != nil {
		t.Fatal(err)
	}
	if e.Movable || e.Candidate || len(e.Refusals) != 1 || e.Refusals[0].What != "host-silent" || !strings.Contains(e.Refusals[0].Why, "n2") {
		t.Errorf("explain: movable %t, candidate %t, %v", e.Movable, e.Candidate, e.Refusals)
	}
	for _, to := range []string{api.ToHome, "n1"} {
		t0 := time.Now()
		r, err := c.Migrate("n1", cluster.User1, pids[0], to)
		if err != nil || r.Result != api.ResultFailed || !strings.Contains(r.Error, "n2 has not answered") || time.Since(t0) > 5*time.Second {
			t.Errorf("migrate %s after %v: %+v, %v", to, time.Since(t0), r, err)
		}
	}
	var o api.OwnerState
	t0 := time.Now()
	if err := c.Mosixctl("n1", cluster.Root, &o, "bring"); err != nil || len(o.Left) != 3 || time.Since(t0) > 5*time.Second {
		t.Errorf("bring after %v: %+v, %v", time.Since(t0), o, err)
	}
	until(t, c, lease/2, "an event names the host", func() bool { return strings.Contains(events(t, c, api.EventHost), "n2 has not answered") })
	said := events(t, c, api.EventHost)
	for _, pid := range pids {
		if !strings.Contains(said, fmt.Sprint(pid)) {
			t.Errorf("no event names process %d: %s", pid, said)
		}
	}
	text, err := c.Shell("n1", cluster.User1, "mosixctl status; mosixctl ps")
	if err != nil || strings.Count(text, "n2 has not answered") != 2 {
		t.Errorf("status and ps: %v\n%s", err, text)
	}

	until(t, c, time.Until(end)+15*time.Second, "the processes have ended", func() bool { return !runs(t, c, pids[0]) && !runs(t, c, pids[1]) && !runs(t, c, pids[2]) })
	if early := time.Until(end); early > 0 {
		t.Errorf("the processes ended %v before the announced time", early)
	}
	until(t, c, 5*time.Second, "no list shows them", func() bool {
		var st api.Status
		if err := c.Mosixctl("n1", cluster.Root, &st, "status"); err != nil {
			t.Fatal(err)
		}
		if err := c.Mosixctl("n1", cluster.Root, &o, "owner"); err != nil {
			t.Fatal(err)
		}
		return away(st, "n1") == 0 && o.Away == 0 && metric(t, c, "n1", "mosix_away") == 0
	})
	t0 = time.Now()
	if err := c.Mosixctl("n1", cluster.Root, &o, "bring"); err != nil || len(o.Left) != 0 || time.Since(t0) > 5*time.Second {
		t.Errorf("bring after their end, %v: %+v, %v", time.Since(t0), o, err)
	}
	var ms api.Moves
	if err := c.Mosixctl("n1", cluster.User1, &ms, "moves"); err != nil {
		t.Fatal(err)
	}
	lost := map[id.HomePID]bool{}
	for _, m := range ms.Moves {
		if m.Cause == api.CauseLost && m.From == "n2" && m.Error != "" {
			lost[m.PID] = true
		}
	}
	moved, log := events(t, c, api.EventMove), agentLog(t, c, "n1")
	for _, pid := range pids {
		if !lost[id.HomePID(pid)] || !strings.Contains(moved, fmt.Sprintf("%d@n1 has ended", pid)) || !strings.Contains(log, fmt.Sprintf("was killed: its host was lost\" process=%d@n1", pid)) {
			t.Errorf("the end of %d is missing in moves (%v), events or the log", pid, lost)
		}
	}
	t0 = time.Now()
	if _, err := c.AgentStop("n1"); err != nil || time.Since(t0) > 8*time.Second {
		t.Errorf("the agent took %v to stop: %v", time.Since(t0), err)
	}
}

func away(st api.Status, node id.Node) int {
	for _, n := range st.Nodes {
		if n.Name == node {
			return n.Away
		}
	}
	return -1
}

func agentLog(t *testing.T, c *cluster.Cluster, node id.Node) string {
	t.Helper()
	text, err := c.AgentLog(node)
	if err != nil {
		t.Fatal(err)
	}
	return text
}
