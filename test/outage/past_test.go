package outage

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
)

// TestPast ends three jobs in different ways, restarts the agent, and asks what happened.
func TestPast(t *testing.T) {
	cluster.Parallel(t)
	// Only a process without a copy is lost with its host.
	c := cluster.Start(t, lab.Options{Name: "gains-past", Nodes: 2, Configure: func(_ id.Node, c *config.Config) { c.Protect, c.Policy = config.ProtectOff, "none" }})
	other := lab.As{User: "user2"}
	shell := func(node id.Node, as lab.As, format string, args ...any) string {
		t.Helper()
		out, err := c.Shell(node, as, fmt.Sprintf(format, args...))
		if err != nil {
			t.Fatalf("%s: %v: %s", format, err, out)
		}
		return out
	}
	ended := func(pid int) {
		t.Helper()
		until(t, c, time.Minute, "the history has an end", func() bool {
			var e api.Explanation
			return c.Mosixctl("n1", cluster.User1, &e, "explain", strconv.Itoa(pid)) == nil && e.Process.State == api.ProcessEnded
		})
	}
	if out := shell("n1", cluster.User1, "mosixctl gains"); !strings.HasPrefix(out, "No gain and no loss") {
		t.Errorf("before any move: %s", out)
	}

	lost := spin(t, c, "n2")
	guests, err := c.Guests("n2")
	if err != nil || len(guests) != 1 {
		t.Fatal(guests, err)
	}
	until(t, c, time.Minute, "both nodes have counted CPU time", func() bool {
		return metric(t, c, "n1", "mosix_borrowed_cpu_seconds_total") > 0.1 && metric(t, c, "n2", "mosix_lent_cpu_seconds_total") > 0.1
	})
	if err := syscall.Kill(guests[0], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	ended(lost)

	// Each of these waits for SIGUSR1. io_setup (206) works only at home.
	var pids []int
	for _, then := range []string{"exit 7", "syscall 206, 0, 0; exit 0"} {
		pid, _ := strconv.Atoi(shell("n1", cluster.User1, `perl -e '$SIG{USR1} = sub { $go = 1 }; print "$$\n"; close STDOUT; select undef, undef, undef, 0.05 until $go; %s' 2>/dev/null &`, then))
		if r, err := c.Migrate("n1", cluster.User1, pid, "n2"); err != nil || r.Result != api.ResultMoved {
			t.Fatalf("%+v, %v", r, err)
		}
		shell("n1", cluster.User1, "kill -USR1 %d", pid)
		ended(pid)
		pids = append(pids, pid)
	}
	says := func(as lab.As, command string, words ...string) string {
		t.Helper()
		out := shell("n1", as, "mosixctl %s; true", command)
		t.Logf("%s\n%s", command, out)
		for _, w := range words {
			if !strings.Contains(out, w) {
				t.Errorf("%s lacks %q", command, w)
			}
		}
		return out
	}
	says(cluster.User1, "moves", "io_setup")
	says(cluster.User1, "events -v", "(come-home, io_setup): frozen for")
	if out := says(cluster.User1, "events", "came home from n2, because its system call io_setup works only at home."); strings.Contains(out, "frozen") {
		t.Error("events show figures without --verbose")
	}

	if _, err := c.AgentStop("n1"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.AgentStart("n1"); err != nil {
		t.Fatal(err)
	}
	if err := c.WaitAgent("n1", time.Minute); err != nil {
		t.Fatal(err)
	}
	says(cluster.User1, fmt.Sprint("explain ", lost), "while :", "It moved from n1 to n2, because a command asked for it.", "It was lost", "n2 killed it")
	says(cluster.User1, fmt.Sprint("explain -v ", pids[0]), "frozen for", "It ended on n2 with status 7.")
	says(cluster.User1, fmt.Sprint("explain ", pids[1]), "io_setup", "It ended on n1")
	if out := says(other, fmt.Sprint("explain --json ", lost), `"lost":true`); strings.Contains(out, "while :") {
		t.Error("another user sees the command")
	}
	says(other, "status 2>&1", fmt.Sprintf("Process %d of user1 was lost on n2", lost))
	says(other, "doctor", fmt.Sprintf("Process %d of user1", lost))
	says(other, "gains", "user1")
	var g api.Gains
	if err := c.Mosixctl("n1", other, &g, "gains"); err != nil || g.All.BorrowedCPUSeconds < 0.1 || g.All.RepeatedSeconds <= 0 {
		t.Errorf("after a restart: %+v, %v", g, err)
	}
}
