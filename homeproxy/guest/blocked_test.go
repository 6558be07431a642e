package guest

import (
	"os/exec"
	"syscall"
	"testing"

	"mosix/internal/feature"
	"mosix/test/wait"
)

// TestBlockedIn: the call in which a thread sleeps is read with its arguments, until it has ended.
func TestBlockedIn(t *testing.T) {
	cmd := exec.Command("cat")
	if _, err := cmd.StdinPipe(); err != nil { // stays open: cat waits for input
		t.Fatal(err)
	}
	feature.Unless(t, cmd.Start())
	pid, always := cmd.Process.Pid, func() bool { return true }
	var nr uint32
	var args [6]uint64
	wait.For(t, "cat reads its input", func() bool {
		var err error
		nr, args, err = blockedIn(pid, pid, always)
		return err == nil && nr == syscall.SYS_READ && args[0] == 0
	})
	if nr != syscall.SYS_READ || args[0] != 0 || args[2] == 0 {
		t.Errorf("cat waits in call %d with %x, want read from descriptor 0", nr, args)
	}
	if !runs(pid, pid) {
		t.Error("a process that waits for input counts as ended or stopped")
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	if _, _, err := blockedIn(pid, pid, always); err == nil || runs(pid, pid) {
		t.Errorf("a process that has ended still runs (%v)", err)
	}
}
