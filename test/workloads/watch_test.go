package workloads

import (
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/test/wait"
)

// TestAlternations checks that two copies which run at the same time are detected, and one that
// moves is not.
func TestAlternations(t *testing.T) {
	for _, c := range []struct {
		name string
		runs []int // the copy that wrote each stamp
		want int
	}{
		{"never moved", []int{1, 1, 1}, 0},
		{"moved once", []int{1, 1, 2, 2, 2}, 1},
		{"moved and home again", []int{1, 2, 2, 1}, 2},
		{"both at once", []int{1, 2, 1, 2, 1, 2, 1, 2}, 7},
	} {
		var events []event
		for i, who := range c.runs {
			// sorted by copy, and not by time
			events = append(events, event{stamp: uint64(1000 + i), copy: who, counter: uint64(i)})
		}
		for i := range events {
			j := (i * 5) % len(events)
			events[i], events[j] = events[j], events[i]
		}
		if got := alternations(events); got != c.want {
			t.Errorf("%s: %d alternations, want %d", c.name, got, c.want)
		}
	}
}

// TestWatchSeesTwo starts a second process that counts in a page with the same name under the same
// PID, like a second copy. The watch must detect that both run.
func TestWatchSeesTwo(t *testing.T) {
	feature.Need(t, feature.TraceOthers)
	w := Workload{Name: "page", Uses: []string{"page"}}
	build(t, w)
	m := Machine{Bin: programs.Dir, Dir: t.TempDir()}
	token := fmt.Sprintf("two-%d", os.Getpid())
	start := func() (Process, uint64, int) {
		var said sharedBuffer
		// Without address randomisation both have their page at the same address, like copies.
		p, err := m.Start([]string{"setarch", "-R", m.Bin + "/" + Program("page"), token}, false, nil, &said)
		feature.Unless(t, err)
		t.Cleanup(func() {
			if err := p.Signal(syscall.SIGTERM); err != nil {
				t.Error(err)
			}
			if status, err := p.Wait(); status != 7 || err != nil {
				t.Errorf("the page ended with %d, %v; want 7", status, err)
			}
		})
		pid, err := awaitPID(&said, nil)
		if err != nil {
			t.Fatal(err)
		}
		var address uint64
		if _, err := fmt.Sscanf(said.String(), "page %x", &address); err != nil {
			t.Fatal(err)
		}
		return p, address, pid
	}
	_, address, pid := start()
	watch := NewWatch(token, pid, address)
	defer watch.Stop()
	if took, ok := wait.Until(wait.Patience, func() bool { return len(watch.Running(time.Time{})) == 1 }); !ok {
		t.Fatalf("the watch found no counting copy within %v", took)
	}
	if n := watch.Alternations(); n != 0 {
		t.Fatalf("one copy has %d alternations", n)
	}
	_, address2, second := start()
	if address2 != address {
		feature.Unless(t, fmt.Errorf("two processes with a page at the same address, not %x and %x", address, address2))
	}
	watch.mu.Lock()
	watch.others = map[int]bool{}
	watch.copies[second] = &copyOfPage{} // its PID differs, unlike that of a copy
	watch.mu.Unlock()
	if _, ok := wait.Until(wait.Patience, func() bool { return watch.Alternations() > 10 }); !ok {
		t.Errorf("two copies ran at once, but the watch counts only %d alternations", watch.Alternations())
	}
}
