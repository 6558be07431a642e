package accept

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"mosix/test/cluster"
)

// TestLargeCluster simulates a minute of ten thousand nodes, with limits for time and
// memory. The gossip per node must not be more than in a tenth of these nodes.
func TestLargeCluster(t *testing.T) {
	bothSizes(t)
	const minute, ram = 60 * time.Second, 2 << 30
	nodes := 10000
	if !full {
		nodes = 200
	}
	dir, err := cluster.Programs()
	must(t, err)
	type result struct {
		Seconds    float64 `json:"simulated_seconds"`
		Gossip     float64 `json:"gossip_bytes_per_node_second"`
		Membership float64 `json:"membership_bytes_per_node_second"`
		Slowdown   float64 `json:"mean_slowdown"`
	}
	play := func(n int) (r result, took time.Duration, peak int64, err error) {
		jobs := 0.7 * float64(n) / 8 * minute.Seconds() // arrivals in a minute
		c := exec.CommandContext(uninterrupted, filepath.Join(dir, "mosixctl"), "sim", "--json", "--nodes", strconv.Itoa(n), "--rho", "0.7", "--lifetime", "fixed:8", "--jobs", strconv.Itoa(int(jobs)), "--seed", "1")
		began := time.Now()
		out, err := c.Output()
		took = time.Since(began)
		if err != nil {
			return r, took, 0, fmt.Errorf("simulate %d nodes: %w", n, err)
		}
		var all struct{ Results []result }
		if err := json.Unmarshal(out, &all); err != nil || len(all.Results) != 1 {
			return r, took, 0, fmt.Errorf("simulate %d nodes: no result in %q: %w", n, out, err)
		}
		return all.Results[0], took, c.ProcessState.SysUsage().(*syscall.Rusage).Maxrss << 10, nil
	}
	few, _, _, err := play(nodes / 10)
	must(t, err)
	many, took, peak, err := play(nodes)
	must(t, err)
	t.Logf("%.0f s of %d nodes in %.0f s, %d MiB; per node and second %.0f bytes of load gossip (%.0f with %d nodes) and %.0f of membership",
		many.Seconds, nodes, took.Seconds(), peak>>20, many.Gossip, few.Gossip, nodes/10, many.Membership)
	switch {
	case many.Seconds < minute.Seconds()*0.95:
		t.Fatalf("only %.1f s were simulated", many.Seconds)
	case full && many.Gossip > few.Gossip*1.1, many.Gossip > 2048:
		t.Fatal("the load gossip of a node grows with the cluster, or is above 2 KiB a second")
	case peak > ram:
		t.Fatalf("the simulation used %d MiB, the limit is %d", peak>>20, ram>>20)
	}
	must(t, within("a minute of the cluster", took, minute))
}
