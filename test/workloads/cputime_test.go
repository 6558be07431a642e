package workloads

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestCPULimitAtHome checks that CPU time used on another node counts towards RLIMIT_CPU at home.
func TestCPULimitAtHome(t *testing.T) {
	cluster.Parallel(t)
	const limit, away = 5, 3 // seconds
	c := cluster.Start(t, lab.Options{Name: "limit", Nodes: 2, Policy: "none"})
	pid := startAway(t, c, "bash -c 'ulimit -S -t 5; while :; do :; done'")
	used := 0.0
	until := func(ok func() bool) {
		if _, done := wait.Until(patience, func() bool {
			p, err := c.Process("n1", pid)
			if err == nil {
				used = p.CPUSeconds
			}
			return err != nil || ok()
		}); !done {
			t.Fatalf("process %d has used %.1f s and goes on\n%s", pid, used, c.Says(pid))
		}
	}
	until(func() bool { return used >= away })
	if r, err := c.Migrate("n1", cluster.User1, pid, api.ToHome); err != nil || r.Result != api.ResultMoved {
		t.Fatalf("after %.1f s: %v: %s %v %s", used, err, r.Result, r.Refusals, r.Error)
	}
	began := time.Now()
	until(func() bool { return false })
	if t.Logf("ended after %.1f s of CPU time, %v after it came home", used, time.Since(began)); used >= limit+away-1 {
		t.Errorf("a process with a limit of %d s has used %.1f s", limit, used)
	}
}

// TestCPULimitAway checks that a guest that its own hard limit kills does not count as lost.
func TestCPULimitAway(t *testing.T) {
	cluster.Parallel(t)
	// Only a process without a copy can count as lost.
	c := cluster.Start(t, lab.Options{Name: "hard", Nodes: 2, Protect: unprotected, Policy: "none"})
	pid := startAway(t, c, "bash -c 'ulimit -t 2; mkfifo go; read <go; while :; do :; done'")
	out, err := c.Shell("n1", cluster.User1, fmt.Sprintf("until [ -p go ]; do sleep 0.1; done; echo >go; timeout 120 tail -s 0.1 --pid %[1]d -f /dev/null && mosixctl explain %[1]d", pid))
	if err != nil || !strings.Contains(out, "n2") || strings.Contains(out, "It was lost") {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestCPUTimeOfKilledAgents kills the host's agent, and then home's. No way to read CPU time may go
// back when the next agent takes over.
func TestCPUTimeOfKilledAgents(t *testing.T) {
	cluster.Parallel(t)
	w := Table()[slices.IndexFunc(Table(), func(w Workload) bool { return w.Name == "cputime" })]
	w.Line += " stays" // a fork would bring it home
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	// The next agent must serve the guest. A protected one may continue from its copy instead.
	c := cluster.Start(t, lab.Options{Name: "killedcpu", Nodes: 2, Protect: unprotected, Bind: files, Policy: "none"})
	r, err := Do(Node{Cluster: c, Name: "n1"}, w, w.Name, func(pid int) error {
		for _, node := range []id.Node{"n2", "n1"} {
			for _, to := range []string{"n2", api.ToHome} {
				if r, err := c.Migrate("n1", cluster.User1, pid, to); err != nil || r.Result != api.ResultMoved {
					return fmt.Errorf("the move to %s: %w: %s %v %s", to, err, r.Result, r.Refusals, r.Error)
				}
				time.Sleep(between)
				if to == api.ToHome {
					continue
				}
				if err := restartBetweenCalls(c, node, pid); err != nil {
					return err
				}
				if _, ok := wait.Until(time.Minute, func() bool { p, err := c.Process("n1", pid); return err == nil && p.State == api.ProcessAway }); !ok {
					return fmt.Errorf("the process is not away after the agent of %s was killed", node)
				}
				time.Sleep(between)
			}
		}
		return nil
	})
	if err == nil {
		err = w.Check(r)
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, c.Says(r.PID))
	}
}

// restartBetweenCalls kills the agent of node, and starts the next one. A guest may end if the agent of its
// host dies during a signal (docs/limits.md). So process pid of n1 is stopped for that.
func restartBetweenCalls(c *cluster.Cluster, node id.Node, pid int) (err error) {
	if node != "n1" {
		if _, err := c.Shell("n1", cluster.User1, fmt.Sprint("kill -STOP ", pid)); err != nil {
			return err
		}
		defer func() {
			_, failed := c.Shell("n1", cluster.User1, fmt.Sprint("kill -CONT ", pid))
			err = errors.Join(err, failed)
		}()
		time.Sleep(between)
	}
	if _, err := c.AgentKill(node); err != nil {
		return err
	}
	if _, err := c.AgentStart(node); err != nil {
		return err
	}
	return c.WaitAgent(node, time.Minute)
}
