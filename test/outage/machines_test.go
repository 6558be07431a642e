package outage

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestKernelWithoutKcmp: an agent says which required feature its kernel lacks.
func TestKernelWithoutKcmp(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "no-kcmp", Nodes: 1, NoAgents: true})
	// A seccomp filter answers call 312 with ENOSYS.
	const launcher = `$f = pack "(SCCL)*", 0x20,0,0,0, 0x15,0,1,312, 6,0,0,0x50026, 6,0,0,0x7fff0000;
		$p = pack "Qp", 4, $f; syscall(317, 1, 0, $p) == 0 or die $!; exec @ARGV`
	asRoot(t, c, "n1", ": >/tmp/log; perl -e '"+launcher+"' mosixd --config "+lab.Root+"/state/mosixd.toml >/tmp/log 2>&1 &")
	var log string
	if _, ok := wait.Until(time.Minute, func() bool {
		log = asRoot(t, c, "n1", "cat /tmp/log")
		return strings.Contains(log, "lacks a required feature") && strings.Contains(log, "built without CONFIG_KCMP")
	}); !ok {
		t.Errorf("the log does not name the feature:\n%s", log)
	}
}

// TestTenNodes: news reaches all nodes, although each talks to only two in a period.
func TestTenNodes(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "ten", Nodes: 10})
	asRoot(t, c, "n10", "mosixctl block")
	for _, at := range c.Nodes() {
		until(t, c, time.Minute, fmt.Sprint(at.Name, " knows that n10 is blocked"), func() bool { return seenAt(c, at.Name, "n10").Blocked })
	}
}

// seenAt returns what the agent of one node knows about another. It is zero if the agent does not answer.
func seenAt(c *cluster.Cluster, at, node id.Node) api.Node {
	var st api.Status
	if c.Get(at, "/v1/status", &st) == nil {
		if i := slices.IndexFunc(st.Nodes, func(n api.Node) bool { return n.Name == node }); i >= 0 {
			return st.Nodes[i]
		}
	}
	return api.Node{}
}

// TestSiblings: two processes on the hardware threads of one core slow each other down, so one leaves.
func TestSiblings(t *testing.T) {
	cluster.Parallel(t)
	if runtime.NumCPU() < 2 {
		feature.Unless(t, errors.New("two processors"))
	}
	c := cluster.Start(t, lab.Options{Name: "siblings", Nodes: 2, Policy: "default", NoAgents: true})
	asRoot(t, c, "n1", `set -e; echo 0-$(($(nproc) - 1)) >/tmp/all; cd /sys/devices/system/cpu
		for f in online cpu*/topology/thread_siblings_list; do mount --bind /tmp/all $f; done`)
	for _, n := range c.Nodes() {
		if _, err := c.AgentStart(n.Name); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.WaitReady(time.Minute, nil); err != nil {
		t.Fatal(err)
	}
	a, b := spin(t, c, ""), spin(t, c, "")
	until(t, c, 2*time.Minute, "one process has left", func() bool { return place(c, "n1", a) == "n2" || place(c, "n1", b) == "n2" })
}

// TestMemoryRunsShort: the only busy process of a node leaves when files in memory fill that node.
func TestMemoryRunsShort(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "usher", Nodes: 2, CPUs: []float64{0.4}, Memory: 256 << 20, Policy: "default"})
	asRoot(t, c, "n2", "mosixctl block") // or the process could leave because head is busy too
	until(t, c, time.Minute, "n1 knows that n2 is blocked", func() bool { return seenAt(c, "n1", "n2").Blocked })
	asRoot(t, c, "n1", "head -c 186M /dev/zero >/tmp/ballast")
	pid := background(t, c, "n1", `perl -e '$x = "x"; $x x= 8<<20; 1 while 1'`)
	until(t, c, time.Minute, "memory is short, and the process has filled its own", func() bool {
		p, err := c.Process("n1", pid)
		return err == nil && p.RSSBytes > 8<<20 && p.CPUSeconds > 1 && seenAt(c, "n1", "n1").MemFreeBytes < 64<<20
	})
	asRoot(t, c, "n2", "mosixctl unblock")
	until(t, c, 2*time.Minute, "the process has left", func() bool { return place(c, "n1", pid) == "n2" })
	until(t, c, time.Minute, "explain gives the reason", func() bool {
		return strings.Contains(asRoot(t, c, "n1", fmt.Sprint("mosixctl explain ", pid, " || :")), "memory was short where it ran")
	})
}
