package accept

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/soak"
	"mosix/test/software"
	"mosix/test/wait"
	"mosix/test/workloads"
)

// crowdKinds are the workloads of TestCrowd. They compute, create children and threads, execute
// programs, send signals, wait, and use files, pipes and sockets. The small size has two other
// kinds in place of the last two, which depend on time.
var crowdKinds = []string{"compute", "threads", "heap", "writer", "pipe", "children", "objects", "shell", "rtsignals", "timers"}

// TestCrowd runs thirty processes of ten kinds at the same time, each again and again,
// while all processes that they create are moved at random.
func TestCrowd(t *testing.T) {
	bothSizes(t)
	each, lasts, kinds := 3, soak.Duration(t), crowdKinds
	if !full {
		each, lasts, kinds = 1, 12*time.Second, slices.Concat(crowdKinds[:8], []string{"reader", "areas"})
	}
	var list []workloads.Workload
	for _, w := range workloads.Table() {
		if slices.Contains(kinds, w.Name) {
			list = append(list, w)
		}
	}
	files, missing := programs.BuildAll(list)
	for name, why := range missing {
		t.Fatalf("%s: %v", name, why)
	}
	c := up(t, lab.Options{Name: "crowd", Nodes: 3, Policy: "none", LogLevel: os.Getenv("SOAK_LOG"), Bind: files})
	n1 := workloads.Node{Cluster: c, Name: "n1"}
	want := map[string][]byte{}
	for _, w := range list {
		r, err := workloads.Do(n1, w, "native", nil)
		if err == nil {
			err = w.Check(r)
		}
		if err != nil {
			t.Fatalf("%s, unmoved: %v", w.Name, err)
		}
		want[w.Name] = r.Out
	}
	// An agent that has worked once keeps connections open. Do that before the resources are
	// counted.
	first := &workloads.Mover{Cluster: c, Home: "n1", Others: []id.Node{"n2", "n3"}}
	if _, err := workloads.Do(n1, list[0], "first", first.Again(list[0], 4)); err != nil {
		t.Fatalf("%s, moved alone: %v", list[0].Name, err)
	}
	before, err := traces(c)
	must(t, err)
	ctx, cancel := context.WithTimeout(uninterrupted, lasts)
	defer cancel()
	m := &software.Mover{Cluster: c, Home: "n1", Nodes: []id.Node{"n1", "n2", "n3"}, Age: 200 * time.Millisecond, Between: 2 * time.Second, AtOnce: 2,
		Rand: rand.New(rand.NewPCG(soak.Seed(t), 0))}
	var (
		wg     sync.WaitGroup
		runs   atomic.Int64
		moving = make(chan error, 1)
	)
	go func() { moving <- m.About(ctx) }()
	for slot := range each * len(kinds) {
		w := list[slot%len(list)]
		wg.Go(func() {
			for round := 0; ctx.Err() == nil; round++ {
				run := fmt.Sprintf("soak.%d.%d", slot, round)
				r, err := workloads.Do(n1, w, run, func(int) error {
					select {
					case <-ctx.Done():
					case <-time.After(time.Duration(10+(slot*7+round*13)%30) * time.Second):
					}
					return nil
				})
				if err == nil {
					err = w.Check(r)
				}
				if err == nil && !bytes.Equal(r.Out, want[w.Name]) {
					err = fmt.Errorf("it prints\n%s\ninstead of\n%s", tail(string(r.Out), 10), tail(string(want[w.Name]), 10))
				}
				runs.Add(1)
				if err != nil {
					t.Errorf("%s, run %d of slot %d: %v\n%s", w.Name, round, slot, err, c.Says(r.PID))
				}
			}
		})
	}
	wg.Wait()
	n := m.Counted()
	if merr := <-moving; !errors.Is(merr, context.DeadlineExceeded) {
		t.Errorf("the moves stopped early: %v", merr)
	}
	if n.Moved == 0 {
		t.Error("nothing was moved")
	}
	t.Logf("%d runs of %d kinds side by side for %.0f s, %d moves, refused: %s; %d failed", runs.Load(), len(list), lasts.Seconds(), n.Moved, software.Most(n.Refused), len(n.Failed))
	for _, f := range n.Failed[:min(5, len(n.Failed))] {
		t.Logf("a move failed: %s", f)
	}
	must(t, uninterrupted.Err())
	var left []string
	if _, ok := wait.Until(20*time.Second, func() bool {
		after, err := traces(c)
		must(t, err)
		left = leaks(before, after)
		return len(left) == 0
	}); !ok {
		t.Error("left behind: " + strings.Join(left, "; "))
	}
}

// trace counts what a node's agent uses, to find leaks.
type trace struct {
	descriptors, threads, processes, cgroups int
	memory                                   uint64 // resident memory of the agent and its open memfds, in bytes
}

// traces counts for all nodes. In the full size, which runs alone, the entry "memory without a name" has
// the shared memory of the machine.
func traces(c *cluster.Cluster) (map[string]trace, error) {
	out := map[string]trace{}
	parents := map[int][]int{}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			if st, err := procfs.Default.Stat(pid); err == nil { // otherwise it has ended
				parents[st.PPID] = append(parents[st.PPID], pid)
			}
		}
	}
	for _, n := range c.Nodes() {
		a, err := c.Agent(n.Name)
		if err != nil {
			return nil, err
		}
		var t trace
		fds, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", a.HostPID))
		if err != nil {
			return nil, err
		}
		st, err := procfs.Default.Stat(a.HostPID)
		if err != nil {
			return nil, err
		}
		status, err := procfs.Default.Status(a.HostPID)
		if err != nil {
			return nil, err
		}
		t.descriptors, t.threads, t.memory = len(fds), st.Threads, status.VMRSSBytes
		for _, fd := range fds {
			t.memory += memfdBytes(fmt.Sprintf("/proc/%d/fd/%s", a.HostPID, fd.Name()))
		}
		init, err := c.HostPID(n.Name, 1)
		if err != nil {
			return nil, err
		}
		for queue := []int{init}; len(queue) > 0; queue = queue[1:] {
			t.processes += len(parents[queue[0]])
			queue = append(queue, parents[queue[0]]...)
		}
		for _, dir := range n.Guests {
			groups, err := filepath.Glob(filepath.Join(dir, "*-*-*"))
			if err != nil {
				return nil, err
			}
			t.cgroups += len(groups)
		}
		out[string(n.Name)] = t
	}
	if !full { // the files of other labs count as shared memory
		return out, nil
	}
	b, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == "Shmem:" {
			kib, _ := strconv.ParseUint(f[1], 10, 64)
			out["memory without a name"] = trace{memory: kib << 10}
		}
	}
	return out, nil
}

// memfdBytes returns the memory of the memfd at path. It returns 0 for another file, or a closed one.
func memfdBytes(path string) uint64 {
	var st syscall.Stat_t
	if name, err := os.Readlink(path); err != nil || !strings.HasPrefix(name, "/memfd:") || syscall.Stat(path, &st) != nil {
		return 0
	}
	return uint64(st.Blocks) * 512
}

// leaks compares two results of traces. It allows for the few descriptors, threads and MiB that a
// working agent keeps.
func leaks(before, after map[string]trace) (out []string) {
	for _, name := range slices.Sorted(maps.Keys(after)) {
		x, y := before[name], after[name]
		const someFDs, someThreads, someMemory = 16, 64, 128 << 20
		if y.descriptors > x.descriptors+someFDs || y.threads > x.threads+someThreads || y.processes > x.processes || y.cgroups > x.cgroups || y.memory > x.memory+someMemory {
			out = append(out, fmt.Sprintf("%s had %d descriptors, %d threads, %d processes, %d cgroups, %d MiB, has %d, %d, %d, %d, %d", name,
				x.descriptors, x.threads, x.processes, x.cgroups, x.memory>>20, y.descriptors, y.threads, y.processes, y.cgroups, y.memory>>20))
		}
	}
	return out
}
