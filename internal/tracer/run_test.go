package tracer

import (
	"os/exec"
	"syscall"
	"testing"
	"time"

	"mosix/internal/kern"
)

// TestRunOften: a thread serves further calls, but never keeps a tracee that a call has left.
func TestRunOften(t *testing.T) {
	const calls = 200
	threads := map[int]bool{}
	for range calls {
		_ = RunOften(func() error { threads[syscall.Gettid()] = true; return nil }) // f returns nil
		time.Sleep(100 * time.Microsecond)
	}
	if len(threads) == calls {
		t.Error("each call has got a new thread")
	}
	child := exec.Command("sleep", "1000")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer child.Wait()
	defer child.Process.Kill()
	var tracer int
	if err := RunOften(func() error { tracer = syscall.Gettid(); return kern.Seize(child.Process.Pid, 0) }); err != nil {
		t.Fatal(err)
	}
	for ; !ended(tracer); time.Sleep(time.Millisecond) {
		_ = RunOften(func() error { // f returns nil
			if syscall.Gettid() == tracer {
				t.Error("a thread with a tracee serves a further call")
			}
			return nil
		})
	}
}
