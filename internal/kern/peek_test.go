package kern_test

import (
	"bufio"
	"os"
	"os/exec"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"mosix/internal/kern"
)

// TestPeekSiginfoWhileSignalled: the list of pending signals is complete, although signals to the
// tracer cut its calls of PTRACE_PEEKSIGINFO short.
func TestPeekSiginfoWhileSignalled(t *testing.T) {
	const sig, want = 40, 1000
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	c := exec.Command("env", "--block-signal=40", "sh", "-c", "echo; while :; do :; done")
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Process.Kill(); _ = c.Wait() }()
	if _, err := bufio.NewReader(out).ReadByte(); err != nil {
		t.Fatal(err)
	}
	pid := c.Process.Pid
	if err := syscall.PtraceAttach(pid); err != nil {
		t.Fatal(err)
	}
	if _, err := syscall.Wait4(pid, nil, syscall.WALL, nil); err != nil {
		t.Fatal(err)
	}
	for range want {
		if err := syscall.Kill(pid, sig); err != nil {
			t.Fatal(err)
		}
	}
	var done atomic.Bool
	defer done.Store(true)
	go func(tracer int) {
		for !done.Load() {
			_ = syscall.Tgkill(os.Getpid(), tracer, syscall.SIGURG) // the Go runtime tolerates it
			kern.Nap(100 * time.Microsecond)
		}
	}(syscall.Gettid())
	for range 30 {
		if got, err := kern.PeekSiginfo(pid, true); err != nil || len(got) != want {
			t.Fatalf("%d of %d signals, %v", len(got), want, err)
		}
	}
}
