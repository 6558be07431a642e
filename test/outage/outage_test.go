package outage

import (
	"fmt"
	"os"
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
	"mosix/test/wait"
)

func TestMain(m *testing.M) {
	code := m.Run()
	cluster.RemovePrograms()
	os.Exit(code)
}

// Values for lab.Options.Protect. A test that passes unprotected says why.
const byDefault, unprotected = "", "off"

// start creates a lab with the given lease. Its CPU quota keeps the loops of spin from slowing other tests.
func start(t *testing.T, protect, name string, nodes int, lease time.Duration) *cluster.Cluster {
	t.Helper()
	return cluster.Start(t, lab.Options{Name: name, Nodes: nodes, CPUs: []float64{0.1}, Protect: protect, Configure: func(_ id.Node, c *config.Config) {
		c.Lease, c.MoveLease = config.Duration(lease), config.Duration(3*time.Second)
	}})
}

// background starts a command of the ordinary user, and returns its PID.
func background(t *testing.T, c *cluster.Cluster, node id.Node, command string) int {
	t.Helper()
	out, err := c.Shell(node, cluster.User1, command+" > /dev/null 2>&1 & echo $!")
	pid, err2 := strconv.Atoi(out)
	if err != nil || err2 != nil {
		t.Fatalf("%q, %v, %v", out, err, err2)
	}
	return pid
}

// spin starts a computing process on n1 and moves it to another node. With to == "" it stays at
// home.
func spin(t *testing.T, c *cluster.Cluster, to id.Node) int {
	t.Helper()
	pid := background(t, c, "n1", "bash -c 'while :; do :; done'")
	t.Cleanup(func() { _, _ = c.Shell("n1", cluster.Root, fmt.Sprintf("kill -KILL %d", pid)) })
	if to == "" {
		return pid
	}
	if r, err := c.Migrate("n1", cluster.User1, pid, string(to)); err != nil || r.Result != api.ResultMoved {
		t.Fatalf("%v: %s %v %s", err, r.Result, r.Refusals, r.Error)
	}
	// Until the host has reported its guest once, home may treat the move as failed.
	began, err := c.Process("n1", pid)
	until(t, c, 15*time.Second, "the host has reported its guest", func() bool {
		p, err2 := c.Process("n1", pid)
		return err == nil && err2 == nil && p.CPUSeconds > began.CPUSeconds
	})
	return pid
}

// switchOff kills a node with all its processes, as a power failure does.
func switchOff(t *testing.T, c *cluster.Cluster, node id.Node) {
	t.Helper()
	pid, err := c.HostPID(node, 1)
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
}

func runs(t *testing.T, c *cluster.Cluster, pid int) bool {
	t.Helper()
	out, err := c.Shell("n1", cluster.Root, fmt.Sprintf("kill -0 %d 2>/dev/null && echo yes || echo no", pid))
	if err != nil {
		t.Fatal(err)
	}
	return out == "yes"
}

func events(t *testing.T, c *cluster.Cluster, kind string) string {
	t.Helper()
	var es api.Events
	if err := c.Mosixctl("n1", cluster.Root, &es, "events"); err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for _, e := range es.Events {
		if e.Kind == kind {
			b.WriteString(e.Text + "\n")
		}
	}
	return b.String()
}

// metric returns the value of one metric of node's agent.
func metric(t *testing.T, c *cluster.Cluster, node id.Node, name string) float64 {
	t.Helper()
	out, err := c.Command(node, cluster.Root, "bash", "-c", `exec 3<>/dev/tcp/127.0.0.1/9464; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; cat <&3`).Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		if rest, ok := strings.CutPrefix(line, name+" "); ok {
			v, err := strconv.ParseFloat(strings.TrimSpace(rest), 64)
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
	}
	t.Fatalf("%s has no metric %s:\n%s", node, name, out)
	return 0
}

// until is wait.Until, but ends the test with the log of n1 if the event does not come.
func until(t *testing.T, c *cluster.Cluster, d time.Duration, what string, ok func() bool) time.Duration {
	t.Helper()
	took, yes := wait.Until(d, ok)
	if !yes {
		log, _ := c.AgentLog("n1")
		t.Fatalf("not within %v: %s\n%s", took, what, log)
	}
	return took
}
