package survive

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"mosix/internal/feature"
	"mosix/migrator/eligible"
	"mosix/migrator/pages"
	"mosix/node/ferry"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// This file tests state that only home's kernel has.

// rawCalls begins a script that makes system calls by their numbers. A failure returns the negative errno.
const rawCalls = `
libc, L = ctypes.CDLL(None, use_errno=True), ctypes.c_long; libc.syscall.restype = L
def call(*args):
    ret = libc.syscall(*map(L, args))
    return -ctypes.get_errno() if ret == -1 else ret
def fresh(at=0): return call(9, at, 4096, 3, 0x32 if at else 0x22, -1, 0)
def reach(name): open(name, "w").close()`

// await waits until the script has called reach with this name.
func (s trial) await(name string) {
	s.t.Helper()
	must(s.t, wait.Err(name, func() bool { return s.exists(name) }))
}

// mountNoexec mounts a tmpfs at the directory "noexec" of the script. It has a file "data".
func (s trial) mountNoexec() {
	s.t.Helper()
	_, err := s.Shell("n1", cluster.Root, "cd "+s.as.Dir+" && mkdir noexec && mount -t tmpfs -o noexec none noexec && echo data >noexec/data")
	must(s.t, err)
}

// TestNoexecHolds: a guest makes anonymous memory executable on its host, but no file of a noexec mount.
func TestNoexecHolds(t *testing.T) {
	s := startTrial(t, rawCalls+`
print(); gate("mounted")
data = call(9, 0, 4096, 1, 2, os.open("noexec/data", os.O_RDONLY), 0)
code = call(10, fresh(), 4096, 5); reach("mapped"); gate("end")
print(code, call(10, data, 4096, 5))`)
	s.mountNoexec()
	must(t, s.touch("mounted"))
	s.await("mapped")
	if at := s.where(s.cmd.PID()); at != "n2" {
		t.Errorf("the process is on %s", at)
	}
	must(t, s.touch("end"))
	if out := s.rest(); out != "0 -13\n" {
		t.Errorf("got %q, want success and EACCES", out)
	}
}

// TestPoliciesOfAreas: local allocation follows its area, and does not pass to new memory. A policy that
// names a node keeps the process at home, unless it is that of the thread.
func TestPoliciesOfAreas(t *testing.T) {
	_, err := os.Stat("/proc/self/numa_maps")
	feature.Unless(t, err)
	s := startTrial(t, rawCalls+`
mode, nodes = ctypes.c_int(), L(1)
def policy(at): call(239, ctypes.addressof(mode), 0, 0, at, 2); return mode.value
kept, moved, replaced = areas = fresh(), fresh(), fresh()
for at in areas: call(237, at, 4096, 4, 0, 0, 0)
call(238, 3, ctypes.addressof(nodes), 64); print(); gate("go")
moved = call(25, moved, 4096, 4096, 3, fresh()); fresh(replaced)
print(policy(kept), policy(moved), policy(replaced))
call(237, kept, 4096, 2, ctypes.addressof(nodes), 64, 0); reach("bound"); gate("end")`)
	s.await("bound")
	r, _ := s.Migrate("n1", cluster.User1, s.cmd.PID(), "n2")
	if len(r.Refusals) != 1 || r.Refusals[0].What != eligible.BoundMemory {
		t.Errorf("the move of bound memory: %+v", r)
	}
	must(t, s.touch("end"))
	if out := s.rest(); out != "4 4 0\n" {
		t.Errorf("the policies are %q", out)
	}
}

// TestRewrittenPageStays: a write ends MADV_FREE, also if it changes nothing and the host compares checksums.
func TestRewrittenPageStays(t *testing.T) {
	s := startTrial(t, rawCalls+`
print(); gate("go"); open("/proc/self/maps").close() # comes home
size = 64 * 4096; at = call(9, 0, size, 3, 0x22, -1, 0)
ctypes.memset(at, 42, size); call(28, at, size, 8); reach("freed"); gate("away")
ctypes.memset(at, 42, size); reach("written"); gate("end")
call(28, at, size, 21); print(ctypes.string_at(at, size) == b"*" * size) # MADV_PAGEOUT`)
	s.await("freed")
	must(t, s.Arm("n2", pages.ByChecksum.Name()+" error"))
	must(t, s.send(t.Context(), s.cmd.PID(), "n2"))
	must(t, s.touch("away"))
	s.await("written")
	if out := s.lose(); out != "True\n" || !s.Hit("n2", pages.ByChecksum.Name()) {
		t.Errorf("got %q", out)
	}
}

// TestAreasAreWatchedInAStop: registering an area while a thread changes it would split it, and make mremap fail.
// So it happens in the first stop of a move, also for a process with several threads.
func TestAreasAreWatchedInAStop(t *testing.T) {
	feature.Need(t, feature.UffdWPAsync, feature.PagemapScan)
	s := startTrial(t, rawCalls+`
import threading
print(); gate("go"); open("/proc/self/maps").close() # comes home
threading.Thread(target=gate, args=["end"]).start(); reach("ready")
gate("end"); print("ended")`)
	s.await("ready")
	must(t, s.Arm("n1", ferry.AtPlant.Name()+" block"))
	moved := make(chan error, 1)
	go func() { moved <- s.send(t.Context(), s.cmd.PID(), "n2") }()
	must(t, wait.Err("the first stop", func() bool { return s.Hit("n1", ferry.AtPlant.Name()) }))
	if _, err := s.Shell("n1", cluster.User1, fmt.Sprintf("grep -q ' uw' /proc/%d/smaps", s.cmd.PID())); err != nil {
		t.Errorf("no area is registered: %v", err)
	}
	must(t, errors.Join(s.Disarm("n1"), <-moved, s.touch("end")))
	if out := s.rest(); out != "ended\n" {
		t.Errorf("got %q", out)
	}
}

// TestMemfdGetsSecondUser: another process opens a guest's memfd by /proc/PID/fd, and sees the guest's store.
func TestMemfdGetsSecondUser(t *testing.T) {
	s := startTrial(t, `
fd = os.memfd_create("x"); os.write(fd, b"old"); m = mmap.mmap(fd, 3); os.dup2(fd, 77)
print(); gate("go"); m[0] = ord("t"); os.mkdir("stored"); gate("end")`)
	s.await("stored")
	if got, err := s.Shell("n1", cluster.User1, fmt.Sprintf("cat /proc/%d/fd/77", s.cmd.PID())); got != "tld" {
		t.Errorf("the other process reads %q, %v", got, err)
	}
	s.lose()
}

// TestAlertsOutliveTheGuest: each kind of wait reports a new mount, although the guest is lost afterwards.
func TestAlertsOutliveTheGuest(t *testing.T) {
	s := startTrial(t, rawCalls+`
import select
a, b, c = (os.open("/proc/self/mounts", os.O_RDONLY) for _ in range(3))
e, p = select.epoll(), select.poll(); e.register(a, select.EPOLLPRI); p.register(b, select.POLLPRI)
print(); gate("mounted")
got = e.poll(0), p.poll(0), select.select([], [], [c], 0)[2]
os.open("mounted", os.O_RDONLY); gate("end"); print(*map(len, got))`)
	s.mountNoexec()
	must(t, s.touch("mounted"))
	must(t, wait.Err("the open behind the waits", func() bool { // a new file would force a copy
		links, _ := s.Shell("n1", cluster.Root, fmt.Sprintf("readlink /proc/%d/fd/*", s.cmd.PID()))
		return strings.Contains(links, "/mounted")
	}))
	if out := s.lose(); out != "1 1 1\n" {
		t.Errorf("epoll, poll and select have reported %q changes", out)
	}
}
