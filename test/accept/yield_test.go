package accept

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"mosix/lab"
	"mosix/lab/link"
	"mosix/node/api"
	"mosix/test/cluster"
)

// TestOwnerGetsAll measures how soon the owner has the processors and the memory back. Guests rewrite 2 GiB
// without a pause, and their link carries 100 Mbit/s.
func TestOwnerGetsAll(t *testing.T) {
	onlyFull(t)
	const guests, mib = 16, 128
	program := filepath.Join(t.TempDir(), "scribble")
	command(t, "cc", "-O2", "-pthread", "-o", program, "test/outage/testdata/scribble.c")
	c := up(t, lab.Options{Name: "yield", Nodes: 2, Policy: "none", Protect: "on", Bind: []string{program}})
	agent, err := c.Agent("n2")
	must(t, err)
	idle := cluster.Measure(agent.HostPID)
	var pids []int
	for range guests {
		out, err := c.Shell("n1", cluster.User1, fmt.Sprintf(`sh -c 'exec scribble %d 1 random >said.$$ 2>&1' >/dev/null 2>&1 & until [ -e ready.$! ]; do sleep 0.05; done; echo $!`, mib))
		pid, err2 := strconv.Atoi(out)
		must(t, errors.Join(err, err2))
		if r, err := c.Migrate("n1", cluster.User1, pid, "n2"); err != nil || r.Result != api.ResultMoved {
			t.Fatalf("move %d: %v %s %v %s", pid, err, r.Result, r.Refusals, r.Error)
		}
		pids = append(pids, pid)
	}
	slow, err := link.Profile("fast")
	must(t, errors.Join(err, c.Shape("n1", "n2", slow)))
	time.Sleep(5 * time.Second) // until all have rewritten their memory
	there, err := c.Guests("n2")
	if err != nil || len(there) != guests {
		t.Fatalf("n2 has %d guests: %v", len(there), err)
	}
	load, _ := os.ReadFile("/proc/loadavg") // only for the figures
	agentBefore := cluster.Measure(agent.HostPID)
	last := map[int]uint64{}
	for _, pid := range there {
		last[pid] = cluster.Measure(pid).UserTicks
	}
	began := time.Now()
	if _, err := c.Shell("n2", cluster.Root, "mosixctl owner here"); err != nil {
		t.Fatal(err)
	}
	// On a busy machine a guest may wait for a processor until it is killed, and never reach its stop.
	var computed, stood, held time.Duration
	var ticks uint64
	for stopped := map[int]bool{}; ; time.Sleep(20 * time.Millisecond) {
		var bytes uint64
		for _, pid := range there {
			now := cluster.Measure(pid)
			if bytes += now.Bytes; now.UserTicks > last[pid] {
				computed, ticks, last[pid] = time.Since(began), ticks+now.UserTicks-last[pid], now.UserTicks
			}
			if !stopped[pid] {
				stood, stopped[pid] = time.Since(began), now.State == 't' || now.Bytes == 0
			}
		}
		if bytes > 0 {
			held = time.Since(began)
		}
		// The agent's buffers count too: it may keep 2 % of the guests' memory.
		if bytes == 0 && cluster.Measure(agent.HostPID).Bytes < idle.Bytes+guests*mib<<20/50 {
			break
		}
		if time.Since(began) > time.Minute {
			t.Fatalf("after a minute guests have %d MiB, and the agent has %d", bytes>>20, cluster.Measure(agent.HostPID).Bytes>>20)
		}
	}
	freed, agentAfter := time.Since(began), cluster.Measure(agent.HostPID)
	t.Logf("%d guests of %d MiB computed for %d more ticks, the last after %.2f s, and all stood still after %.2f s; their memory was free after %.2f s, with the agent's buffers after %.2f s; the agent used %.2f s of CPU time and has %d MiB, %d before the guests; load of the machine: %.5s",
		guests, mib, ticks, computed.Seconds(), stood.Seconds(), held.Seconds(), freed.Seconds(), (agentAfter.CPU - agentBefore.CPU).Seconds(), agentAfter.Bytes>>20, idle.Bytes>>20, load)
	for _, pid := range pids {
		line := fmt.Sprintf("kill %d; for i in $(seq 1200); do [ -s said.%[1]d ] && break; sleep 0.1; done; cat said.%[1]d", pid)
		if out, err := c.Shell("n1", cluster.User1, line); out != "whole" {
			t.Fatalf("process %d printed %q: %v\n%s", pid, out, err, c.Says(pid))
		}
	}
	must(t, errors.Join(within("stopping them", computed, time.Second), within("freeing their memory", freed, 10*time.Second)))
}
