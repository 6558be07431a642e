package home

import (
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"mosix/internal/id"
)

// TestUnlockSharers: a process may leave again once it has mapped its shared memory. That holds only
// for its first lock, and not if it had such memory before.
func TestUnlockSharers(t *testing.T) {
	if os.Getenv("MOSIX_TEST_ALONE") == "" { // the collector unmaps the regions of other tests at any time
		cmd := exec.Command(os.Args[0], "-test.run=^TestUnlockSharers$")
		cmd.Env = append(os.Environ(), "MOSIX_TEST_ALONE=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	h := testHome()
	self := func(start uint64, locks int, shared bool) *record {
		r := h.record(id.Process{Home: "n1", PID: id.HomePID(os.Getpid()), Start: start})
		for range locks {
			r.lockLocked(shared)
			r.LockedUntil = time.Now().Add(time.Hour)
		}
		return r
	}
	worker, again, toucher := self(1, 1, false), self(2, 2, false), self(3, 1, true)
	for range 2 { // it maps a semaphore before each call
		b, err := syscall.Mmap(-1, 0, 32, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED|syscall.MAP_ANONYMOUS)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = syscall.Munmap(b) })
		if got := h.UnlockSharers(); len(got) > 0 {
			t.Fatalf("%v may leave while it still maps memory", got)
		}
	}
	if got := h.UnlockSharers(); !slices.Equal(got, []id.Process{worker.id}) {
		t.Errorf("unlocked %v, want %v", got, worker.id)
	}
	if now := time.Now(); worker.LockedUntil.After(now) || again.LockedUntil.Before(now) || toucher.LockedUntil.Before(now) {
		t.Errorf("locked until %v, %v and %v", worker.LockedUntil, again.LockedUntil, toucher.LockedUntil)
	}
}
