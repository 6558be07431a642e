package kern_test

import (
	"os/exec"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"mosix/internal/feature"
	"mosix/internal/kern"
)

// TestOrdinaryPriority: only the thread of the caller gives its priority up, and has it again
// afterwards.
func TestOrdinaryPriority(t *testing.T) {
	feature.Need(t, feature.Priorities)
	// getpriority(2) returns 20 minus the nice value.
	nice := func(tid int) int {
		t.Helper()
		n, err := syscall.Getpriority(syscall.PRIO_PROCESS, tid)
		if err != nil {
			t.Fatal(err)
		}
		return 20 - n
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	self := syscall.Gettid()
	other := make(chan int)
	done := make(chan bool)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		other <- syscall.Gettid()
		<-done
	}()
	defer close(done)
	beside := <-other

	kern.OrdinaryPriority()() // without Prefer it changes nothing
	was := nice(self)
	if err := kern.Prefer(was - 3); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := kern.Prefer(was); err != nil {
			t.Error(err)
		}
	}()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	end := kern.OrdinaryPriority()
	if got := nice(self); got != was-3 {
		t.Errorf("with one processor the nice value is %d, want %d", got, was-3)
	}
	end()
	runtime.GOMAXPROCS(2)
	end = kern.OrdinaryPriority()
	if a, b := nice(self), nice(beside); a != 0 || b != was-3 {
		t.Errorf("nice values %d and, of another thread, %d; want 0 and %d", a, b, was-3)
	}
	end()
	if a, b := nice(self), nice(beside); a != was-3 || b != was-3 {
		t.Errorf("afterwards nice values %d and %d, want %d", a, b, was-3)
	}
}

// TestSliceOfPreferredThreads: threads of a preferred program have the shortest time slice, but for
// those at ordinary priority and for other processes that it starts.
func TestSliceOfPreferredThreads(t *testing.T) {
	feature.Need(t, feature.Priorities)
	slice := func(tid int) uint64 {
		t.Helper()
		a, err := unix.SchedGetAttr(tid, 0)
		if err != nil {
			t.Fatal(err)
		}
		return a.Runtime
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	self := syscall.Gettid()
	usual := slice(self)
	if usual == 0 {
		t.Skip("this kernel has one time slice for all threads (before Linux 6.12)")
	}
	nice, err := syscall.Getpriority(syscall.PRIO_PROCESS, self)
	if err != nil {
		t.Fatal(err)
	}
	if err := kern.Prefer(-1); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := kern.Prefer(20 - nice); err != nil {
			t.Error(err)
		}
	}()
	if got := slice(self); got >= usual {
		t.Errorf("a slice of %d ns, the usual one is %d", got, usual)
	}
	child := exec.Command("/bin/sleep", "60")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = child.Process.Kill(); _ = child.Wait() }()
	if err := kern.Ordinary(child.Process.Pid); err != nil {
		t.Fatal(err)
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	end := kern.OrdinaryPriority()
	if a, b := slice(self), slice(child.Process.Pid); a != usual || b != usual {
		t.Errorf("slices of %d ns at ordinary priority and %d in another process, want %d", a, b, usual)
	}
	end()
	if got := slice(self); got >= usual {
		t.Errorf("afterwards a slice of %d ns, the usual one is %d", got, usual)
	}
}

// TestIdleProcessKeepsNice: a process has its nice value again after a time with SCHED_IDLE.
func TestIdleProcessKeepsNice(t *testing.T) {
	feature.Need(t, feature.Priorities)
	c := exec.Command("sleep", "60")
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Process.Kill(); _ = c.Wait() }()
	pid, want := c.Process.Pid, kern.Priority{Nice: 7}
	if err := kern.SetPriority(pid, want); err != nil {
		t.Fatal(err)
	}
	for _, idle := range []bool{true, false} {
		if err := kern.IdleProcess(pid, idle); err != nil {
			t.Fatal(err)
		}
		if got := kern.PriorityOf(pid); got.Nice != want.Nice || (got.Policy == unix.SCHED_IDLE) != idle {
			t.Errorf("after IdleProcess(%v): %+v", idle, got)
		}
	}
}
