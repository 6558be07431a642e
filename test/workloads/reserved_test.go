package workloads

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/cluster"
)

// TestReserved moves a process that reserves hundreds of GiB to another node and back. The process,
// its shadow and its guest must not get page tables for unused memory.
func TestReserved(t *testing.T) {
	w := Workload{Name: "reserved", Uses: []string{"reserved"}, Line: Program("reserved") + " SECONDS STOP an", Stops: true}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "reserved", Nodes: 2, Bind: files})
	m := Mover{Cluster: c, Home: "n1", Others: []id.Node{"n2"}}
	most, pids := 0, map[string]bool{}
	r, err := Do(Node{Cluster: c, Name: "n1"}, w, "reserved", func(pid int) error {
		quit, done := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(done)
			for {
				for pid, kib := range pageTables() {
					most, pids[pid] = max(most, kib), true
				}
				select {
				case <-quit:
					return
				case <-time.After(5 * time.Millisecond):
				}
			}
		}()
		err := m.RoundTrip(w)(pid)
		close(quit)
		<-done
		return err
	})
	if err == nil {
		err = w.Check(r)
	}
	if err != nil {
		t.Errorf("%v\n%s", err, c.Says(r.PID))
	}
	// The process uses 2176 pages. Each needs its own page table, which makes 8.5 MiB. The limit is
	// twice that.
	if most > 17<<10 || len(pids) < 2 {
		t.Errorf("page tables of up to %d KiB were seen in %d processes", most, len(pids))
	}
	t.Logf("page tables of up to %d KiB in %d processes", most, len(pids))
}

// pageTables returns the size of the page tables, in KiB, of the program and its guest. A guest lacks
// the program's name, so only its address space tells it from those of other tests.
func pageTables() map[string]int {
	out := map[string]int{}
	all, _ := filepath.Glob("/proc/[0-9]*/status")
	for _, f := range all {
		b, _ := os.ReadFile(f) // empty if the process has just ended
		status := string(b)
		isProgram := strings.HasPrefix(status, "Name:\t"+Program("reserved")+"\n")
		isGuest := strings.HasPrefix(status, "Name:\tmosix-guest\n") && kibOf(status, "VmSize:") > 200<<20
		if isProgram || isGuest {
			out[f] = kibOf(status, "VmPTE:")
		}
	}
	return out
}

// kibOf returns a figure of /proc/PID/status, or 0 if that lacks it.
func kibOf(status, key string) int {
	_, rest, _ := strings.Cut(status, key)
	figure, _, _ := strings.Cut(rest, "kB")
	kib, _ := strconv.Atoi(strings.TrimSpace(figure))
	return kib
}
