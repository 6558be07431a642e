package workloads

import (
	"strings"
	"testing"
	"time"

	"mosix/lab"
	"mosix/migrator/thaw"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestUnfinishedKeeper kills a host's agent just after it has started a keeper. The next agent must end
// that keeper, and spare the keeper of a running guest.
func TestUnfinishedKeeper(t *testing.T) {
	cluster.Parallel(t)
	// A protected guest could continue at home, which would end its keeper too.
	c := cluster.Start(t, lab.Options{Name: "unfinished", Nodes: 2, Policy: "none", Protect: "off"})
	keepers := func() string {
		out, err := c.Shell("n2", cluster.Root, "pgrep -fx mosix-keeper")
		if err != nil {
			t.Fatalf("n2 has no keeper: %v", err)
		}
		return out
	}
	startAway(t, c, "sleep 300")
	inUse := keepers()

	if err := c.Arm("n2", thaw.BeforeSeize.Name()+" crash once"); err != nil {
		t.Fatal(err)
	}
	shell(t, c, "sleep 300 >/dev/null 2>&1 & mosixctl migrate $! n2; kill $!")
	if left := keepers(); len(strings.Fields(left)) != 2 {
		t.Fatalf("the crash has left the keepers %q, want two", left)
	}
	wait.For(t, "the end of the agent", func() bool {
		agent, err := c.Agent("n2")
		return err == nil && !agent.Running
	})
	if _, err := c.AgentStart("n2"); err != nil {
		t.Fatal(err)
	}
	if err := c.WaitAgent("n2", time.Minute); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the end of the unfinished keeper", func() bool { return keepers() == inUse })
}
