package accept

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestOwnerReturns: guests of 64 MiB must leave when the owner of their host comes back.
func TestOwnerReturns(t *testing.T) {
	onlyFull(t)
	const guests, limit = 8, 5 * time.Second
	c := up(t, lab.Options{Name: "owner", Nodes: 2, Policy: "none"})
	var pids []int
	for range guests {
		out, err := c.Shell("n1", cluster.User1, "mosixctl bench-load --size 64MiB --dirty 10% > /dev/null 2>&1 & echo $!")
		pid, err2 := strconv.Atoi(strings.TrimSpace(out))
		must(t, errors.Join(err, err2))
		pids = append(pids, pid)
	}
	defer func() { _, _ = c.Shell("n1", cluster.User1, strings.Trim(fmt.Sprint("kill ", pids), "[]")) }()
	for _, pid := range pids {
		outer, err := c.HostPID("n1", pid)
		must(t, err)
		wait.For(t, "the process has filled its memory", func() bool { return cluster.Measure(outer).Bytes >= 64<<20 })
		if r, err := c.Migrate("n1", cluster.User1, pid, "n2"); err != nil || r.Result != api.ResultMoved {
			t.Fatalf("move %d: %v %s %v %s", pid, err, r.Result, r.Refusals, r.Error)
		}
	}
	away := func() (n, gone int) {
		for _, pid := range pids {
			switch p, err := c.Process("n1", pid); {
			case err != nil:
				gone++
			case p.Where == "n2":
				n++
			}
		}
		return n, gone
	}
	if n, gone := away(); n != guests || gone > 0 {
		t.Fatalf("%d guests are on n2 and %d have ended, before the owner comes back", n, gone)
	}
	began := time.Now()
	if _, err := c.Shell("n2", cluster.Root, "mosixctl owner here"); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "all guests leave n2", func() bool {
		n, gone := away()
		if gone > 0 {
			t.Fatalf("%d guests were lost", gone)
		}
		return n == 0
	})
	took := time.Since(began)
	var exported string
	var err error
	if _, ok := wait.Until(time.Minute, func() bool { // the host counts them a moment after their homes have them
		exported, err = c.Shell("n2", cluster.Root, "curl -s --max-time 10 http://127.0.0.1:9464/metrics | grep '^mosix_owner_return_\\(seconds_sum\\|guests_total\\)'")
		return err == nil && strings.Contains(exported, fmt.Sprintf("mosix_owner_return_guests_total{outcome=\"went\"} %d", guests))
	}); !ok {
		t.Fatalf("read the metrics of n2: %v\n%s", err, exported)
	}
	t.Logf("%d guests of 64 MiB gone after %.2f s, none lost", guests, took.Seconds())
	must(t, within("their going", took, limit))
}

// TestShortOfMemory: a process grows until its node is short of memory.
func TestShortOfMemory(t *testing.T) {
	onlyFull(t)
	const mib, seconds = 490, 20
	files := build(t, "grow")
	// The move must end before the process does, and protection would add a copy of 490 MiB to it.
	c := up(t, lab.Options{Name: "memory", Nodes: 2, Protect: "off", Memory: 512 << 20, Policy: "default", Bind: files})
	out, err := c.Shell("n1", cluster.User1, fmt.Sprintf("work-grow %d %d", mib, seconds))
	if err != nil {
		t.Fatalf("the growing process failed: %v", err)
	}
	sum := 0
	for i := range mib {
		sum += (i%251 + 1) * 2048
	}
	if want := fmt.Sprintf("%d MiB, sum %d", mib, sum); strings.TrimSpace(out) != want {
		t.Fatalf("it printed %q, want %q", out, want)
	}
	var moves api.Moves
	must(t, c.Mosixctl("n1", cluster.Root, &moves, "moves", "--json"))
	for _, m := range moves.Moves {
		if m.Cause == api.CauseBalancer && m.Result == api.ResultMoved && m.To == "n2" {
			t.Logf("a process that grew to %d of 512 MiB went, %d MiB in all rounds, frozen for %.1f ms, and ended with the right sum", mib, m.Bytes>>20, m.FreezeMS)
			return
		}
	}
	events, _ := c.Shell("n1", cluster.Root, "mosixctl events | tail -5") // only for the error below
	t.Fatalf("the process did not leave the node; the last events:\n%s", events)
}
