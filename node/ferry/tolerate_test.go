package ferry

import (
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"mosix/internal/abi"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
	"mosix/test/wait"
)

// started starts cmd, and kills it at the end of the test.
func started(t *testing.T, cmd *exec.Cmd) (pid int) {
	t.Helper()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	return cmd.Process.Pid
}

func TestComputingToleratesStop(t *testing.T) {
	pid := started(t, exec.Command("sh", "-c", "while :; do :; done"))
	wait.For(t, "a process that computes tolerates a stop", func() bool { return ToleratesStop(pid) })
}

// TestWokenInCallNoticesStop: each byte wakes a receiver that waits for more. It is runnable then, but
// a stop would still cut its call short.
func TestWokenInCallNoticesStop(t *testing.T) {
	const asReceiver, bytes = "MOSIX_TEST_RECEIVER", 200
	if os.Getenv(asReceiver) != "" {
		_, _, _, _, err := syscall.Recvmsg(syscall.Stdin, make([]byte, bytes+1), make([]byte, 64), syscall.MSG_WAITALL)
		t.Fatalf("the call has ended: %v", err)
	}
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "ours"), os.NewFile(uintptr(fds[1]), "theirs")
	defer ours.Close()
	defer theirs.Close()
	cmd := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$")
	cmd.Env, cmd.Stdin = append(os.Environ(), asReceiver+"=1", "GODEBUG=asyncpreemptoff=1"), theirs
	pid := started(t, cmd)
	wait.For(t, "the receiver waits", func() bool {
		tids, _ := procfs.Default.Tasks(pid) // empty after an error
		return slices.ContainsFunc(tids, func(tid int) bool {
			c, _, _ := tracer.InCall(pid, tid)
			return c.NR == abi.SysRecvmsg
		})
	})
	for i := range bytes {
		if _, err := ours.Write([]byte{0}); err != nil {
			t.Fatal(err)
		}
		if ToleratesStop(pid) {
			t.Fatalf("the receiver seems to tolerate a stop after byte %d", i)
		}
	}
}
