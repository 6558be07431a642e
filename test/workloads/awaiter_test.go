package workloads

import (
	"fmt"
	"strings"
	"testing"

	"mosix/internal/abi"
	"mosix/test/cluster"
	"mosix/test/soak"
)

// TestTimedWaitGoesHome moves processes to and fro while their timed waits are interrupted and
// continued. None may fail with EINTR. About one move in a hundred finds a thread on its way into
// restart_syscall, so the test needs many.
func TestTimedWaitGoesHome(t *testing.T) {
	processes, trips := 4, soak.Size(15, 60)
	c := startCaching(t, byDefault, "awaiter")
	var ns []*namer
	var script strings.Builder
	for range processes {
		n, err := startAnswering(c, "awaiter")
		if err != nil {
			t.Fatal(err)
		}
		n.in.Close()
		ns = append(ns, n)
		fmt.Fprintf(&script, `for i in $(seq %d); do mosixctl migrate %d n2; mosixctl migrate %[2]d home; done 2>&1 | grep -c 'moved from' > moves.%[2]d & `, trips, n.pid)
	}
	shell(t, c, script.String()+"wait; touch enough")
	for _, n := range ns {
		if said, err := n.answer(); err != nil || said != "" {
			t.Errorf("%v, %s", err, said)
		}
		shell(t, c, fmt.Sprintf("cat moves.%d; test $(cat moves.%[1]d) -ge %d", n.pid, trips))
	}
}

// TestTimedWaitOutlivesTheAgent: a process moves while it waits with a timeout, and then its host's agent
// is killed. The wait must still return its data, on the host and at home.
func TestTimedWaitOutlivesTheAgent(t *testing.T) {
	cluster.Parallel(t)
	// The next agent must serve the guest. A protected one may continue from its copy instead.
	c := startCaching(t, unprotected, "patient")
	for _, endsAtHome := range []bool{false, true} {
		n, err := startAnswering(c, "patient")
		if err != nil {
			t.Fatal(err)
		}
		defer n.in.Close()
		goHome := fmt.Sprintf("for i in $(seq 300); do mosixctl migrate %d home && exit; sleep 0.1; done; false", n.pid)
		for _, call := range []int{abi.SysEpollWait, abi.SysRead} {
			waits := fmt.Sprintf("until grep -q '^%d ' /proc/%d/syscall; do sleep 0.01; done", call, n.pid)
			shell(t, c, waits)
			moveToN2(t, c, n.pid)
			shell(t, c, waits) // now in the shadow
			_, killed := c.AgentKill("n2")
			if _, err := c.AgentStart("n2"); err != nil || killed != nil {
				t.Fatal(killed, err)
			}
			if endsAtHome {
				shell(t, c, goHome)
			}
			n.must(t, c, "wake")
			if !endsAtHome && call != abi.SysRead {
				shell(t, c, goHome)
			}
		}
	}
}
