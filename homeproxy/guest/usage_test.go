package guest

import (
	"os/exec"
	"testing"

	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
)

// TestClocksOfCPUTime: which clocks count CPU time, and whose.
func TestClocksOfCPUTime(t *testing.T) {
	g := &Guest{Process: id.Process{Home: "n1", PID: 100}, Leader: 100, threads: newThreads(map[id.HomePID]int{100: 5100, 101: 5101})}
	of := func(n int, low uint32) uint32 { return uint32(^int32(n))<<3 | low }
	for _, c := range []struct {
		clock uint32
		cpu   bool
		tid   id.HomePID
		own   bool
	}{
		{0, false, 0, false}, {1, false, 0, false}, {11, false, 0, false},
		{2, true, 0, true}, {3, true, 101, true},
		{of(0, 2), true, 0, true}, {of(100, 2), true, 0, true}, {of(100, 0), true, 0, true}, {of(100, 1), true, 0, true},
		{of(0, 6), true, 101, true}, {of(100, 6), true, 100, true}, {of(101, 6), true, 101, true},
		{of(102, 6), true, 102, false}, {of(7, 2), true, 0, false},
		{of(3, 3), false, 0, false}, // descriptor 3, a device
	} {
		if got := countsCPU(c.clock); got != c.cpu {
			t.Errorf("clock %#x counts CPU time: %v", c.clock, got)
		}
		if !c.cpu {
			continue
		}
		if tid, own := g.clockOwnerLocked(c.clock, 101); own != c.own || own && tid != c.tid {
			t.Errorf("clock %#x is that of %d, its own: %v", c.clock, tid, own)
		}
		row := homeproxy.Lookup(228)
		if row.Classify([6]uint64{uint64(c.clock)}) != homeproxy.Both {
			t.Errorf("clock %#x is %v", c.clock, row.Classify([6]uint64{uint64(c.clock)}))
		}
	}
	if clockPart(of(100, 1), image.Usage{Run: 9, User: 4}) != 4 || clockPart(1<<31|2, image.Usage{Run: 9, User: 4}) != 9 || clockPart(3, image.Usage{Run: 9, User: 4}) != 9 {
		t.Error("a clock counts another part")
	}
}

// TestWhereUsageIsRead: the output that is amended is the one that was asked for.
func TestWhereUsageIsRead(t *testing.T) {
	res := homeproxy.Result{Out: []homeproxy.Blob{{Addr: 4096, Data: make([]byte, 16)}}}
	if written(&res, 4096, 16) == nil || written(&res, 4096, 32) != nil || written(&res, 4112, 16) != nil {
		t.Error("the output is found where it is not, or not where it is")
	}
}

// TestLimitThatHostRefuses: home has accepted a limit. If the guest cannot get it, the process goes home.
func TestLimitThatHostRefuses(t *testing.T) {
	const hostsHard, at = 1000, 4096
	cmd := exec.Command("sleep", "600")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() }) // its status is that of the kill
	g := &Guest{PID: cmd.Process.Pid}
	for _, what := range []uint32{kern.LimitCPU, kern.LimitMemlock} {
		if err := kern.SetLimit(g.PID, int(what), hostsHard, hostsHard); err != nil {
			t.Fatal(err)
		}
		for _, soft := range []uint64{hostsHard, hostsHard + 1} {
			limit := le.AppendUint64(le.AppendUint64(nil, soft), 2*hostsHard)
			c := &call{Call: &hostend.Call{Request: homeproxy.Request{In: []homeproxy.Blob{{Addr: at, Data: limit}}}}}
			g.setLimitLocked(c, what, at)
			if goes := c.Homeward != ""; goes != (soft > hostsHard) {
				t.Errorf("with limit %d at %d, it goes home: %v", what, soft, goes)
			}
		}
	}
}
