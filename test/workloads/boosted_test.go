package workloads

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestBoosted checks that home boosts a process that is away, and that its scheduling is its own
// again when it comes home, when it executes a program there, and when the agent of home is killed.
func TestBoosted(t *testing.T) {
	cluster.Parallel(t)
	// Each kill would force a copy, and the guest could go home for that.
	c := cluster.Start(t, lab.Options{Name: "boosted", Nodes: 2, Protect: unprotected})
	pid := startAway(t, c, `bash -c 'trap "exec sleep 1000" USR1; while :; do kill -0 $$; done'`)
	scheduled := func() string {
		t.Helper()
		out, err := c.Shell("n1", cluster.Root, fmt.Sprintf(`cut -d" " -f18,19,41 /proc/%d/stat; cat /proc/%d/cgroup`, pid, pid))
		if err != nil {
			t.Fatalf("%v\n%s", err, c.Says(pid))
		}
		return out
	}
	is := func(when, want string) {
		t.Helper()
		got := ""
		if _, ok := wait.Until(20*time.Second, func() bool { got = scheduled(); return got == want }); !ok {
			if text, _ := c.AgentLog("n1"); strings.Contains(text, "cannot boost") {
				feature.Unless(t, errors.New("real-time priorities for the agents"))
			}
			t.Fatalf("%s: priority, nice value, policy and cgroups are\n%s\nwant\n%s\n%s", when, got, want, c.Says(pid))
		}
	}
	move := func(to string) {
		t.Helper()
		if r, err := c.Migrate("n1", cluster.User1, pid, to); err != nil || r.Result != api.ResultMoved {
			t.Fatalf("the move to %s: %v: %s %v %s\n%s", to, err, r.Result, r.Refusals, r.Error, c.Says(pid))
		}
	}
	var nice int // that of this test
	out, err := c.Shell("n1", cluster.User1, "nice; cat /proc/self/cgroup")
	first, home, _ := strings.Cut(out, "\n")
	if err == nil {
		nice, err = strconv.Atoi(first)
	}
	if err != nil {
		t.Fatal(err)
	}
	text := func(priority, nice int) string { return fmt.Sprintf("%d %d 0\n%s", priority, nice, home) }
	own, boosted := text(20+nice, nice), text(-2, nice)
	is("away", boosted)
	move(api.ToHome)
	if got := scheduled(); got != own {
		t.Errorf("at home: priority, nice value, policy and cgroups are\n%s\nwant\n%s", got, own)
	}

	move("n2")
	is("away again", boosted)
	if _, err := c.AgentKill("n1"); err != nil {
		t.Fatal(err)
	}
	is("without an agent", own)
	if _, err := c.AgentStart("n1"); err != nil {
		t.Fatal(err)
	}
	if err := c.WaitAgent("n1", time.Minute); err != nil {
		t.Fatal(err)
	}
	is("with the next agent", boosted)

	// A nice value that is set while the process is away stays.
	nice = (nice + 5) % 20
	if _, err := c.Shell("n1", cluster.Root, fmt.Sprintf("renice -n %d -p %d", nice, pid)); err != nil {
		t.Fatal(err)
	}
	own, boosted = text(20+nice, nice), text(-2, nice)
	is("away, with another nice value", boosted)
	move(api.ToHome)
	if got := scheduled(); got != own {
		t.Errorf("at home: priority, nice value, policy and cgroups are\n%s\nwant\n%s", got, own)
	}

	move("n2")
	is("away for the third time", boosted)
	for _, step := range [][2]string{{"1000000", own}, {"unlimited", boosted}} {
		if _, err := c.Shell("n1", cluster.User1, fmt.Sprintf("prlimit --pid %d --rttime=%s:", pid, step[0])); err != nil {
			t.Fatal(err)
		}
		is("with RLIMIT_RTTIME "+step[0], step[1])
	}
	if _, err := c.Shell("n1", cluster.User1, fmt.Sprintf("kill -USR1 %d", pid)); err != nil {
		t.Fatal(err)
	}
	if _, ok := wait.Until(20*time.Second, func() bool {
		out, err := c.Shell("n1", cluster.Root, fmt.Sprintf("cat /proc/%d/comm", pid))
		return err == nil && out == "sleep"
	}); !ok {
		t.Fatalf("the process has not executed sleep\n%s", c.Says(pid))
	}
	if got := scheduled(); got != own {
		t.Errorf("after execve: priority, nice value, policy and cgroups are\n%s\nwant\n%s", got, own)
	}
}
