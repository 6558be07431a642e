package outage

import (
	"strings"
	"testing"
	"time"

	"mosix/node/api"
	"mosix/test/cluster"
)

// TestNetworkHeals cuts a host off for less than the lease. Its guest must continue there and be
// able to come home.
func TestNetworkHeals(t *testing.T) {
	cluster.Parallel(t)
	// Home waits for a silent host only if it has no copy.
	c := start(t, unprotected, "heals", 2, 30*time.Second)
	pid := spin(t, c, "n2")
	if err := c.Link("n1", "n2", true); err != nil {
		t.Fatal(err)
	}
	until(t, c, 15*time.Second, "an event names the host", func() bool { return strings.Contains(events(t, c, api.EventHost), "n2 has not answered") })
	t0 := time.Now()
	if _, err := c.AgentStop("n1"); err != nil || time.Since(t0) > 8*time.Second {
		t.Errorf("with a process on a silent host the agent took %v to stop: %v", time.Since(t0), err)
	}
	if _, err := c.AgentStart("n1"); err != nil {
		t.Fatal(err)
	}
	if err := c.WaitAgent("n1", time.Minute); err != nil {
		t.Fatal(err)
	}
	until(t, c, 15*time.Second, "the restarted agent has noticed that the host is silent", func() bool { return strings.Contains(events(t, c, api.EventHost), "n2 has not answered") })
	if err := c.Link("n1", "n2", false); err != nil {
		t.Fatal(err)
	}
	until(t, c, 30*time.Second, "the host answers again", func() bool {
		p, err := c.Process("n1", pid)
		return err == nil && p.Where == "n2" && p.SilentSinceUnixMS == 0
	})
	if r, err := c.Migrate("n1", cluster.User1, pid, api.ToHome); err != nil || r.Result != api.ResultMoved {
		t.Errorf("move home: %+v, %v", r, err)
	}
	until(t, c, 15*time.Second, "an event says that the host answers again", func() bool { return strings.Contains(events(t, c, api.EventHost), "n2 answers again") })
}

// TestHostRestarted kills the guests of a host that is cut off. When the host answers again, home
// must notice at once, and not only at the end of the lease.
func TestHostRestarted(t *testing.T) {
	cluster.Parallel(t)
	// Only a process without a copy is lost with its host.
	c := start(t, unprotected, "again", 2, 10*time.Minute)
	c.ExpectErrors("its host was lost")
	pid := spin(t, c, "n2")
	if _, err := c.AgentKill("n2"); err != nil {
		t.Fatal(err)
	}
	if err := c.KillGuests("n2"); err != nil {
		t.Fatal(err)
	}
	if !runs(t, c, pid) {
		t.Fatal("the process ended before its host was connected again")
	}
	if _, err := c.AgentStart("n2"); err != nil {
		t.Fatal(err)
	}
	took := until(t, c, 90*time.Second, "the process has ended", func() bool { return !runs(t, c, pid) })
	t.Logf("after %v", took)
	if said := events(t, c, api.EventMove); !strings.Contains(said, "n2 no longer has the process") {
		t.Errorf("no event gives the reason: %s", said)
	}
}
