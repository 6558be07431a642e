package home

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"mosix/ferry"
	"mosix/homeproxy"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// TestStrangerIsNoChild: a user can write any PID into the region of a shadow, as the result of its clone.
// The agent must leave that process alone.
func TestStrangerIsNoChild(t *testing.T) {
	stranger := exec.Command("sleep", "600")
	if err := stranger.Start(); err != nil {
		t.Fatal(err)
	}
	a := &away{h: New(Options{Env: &ferry.Env{}}), region: &region.Region{File: os.Stdin, Base: stub.Base, Slots: 2}}
	err := a.adoptChild(stranger.Process.Pid, 0, func(homeproxy.Blob) { t.Error("the host is told of a child") })
	_ = stranger.Process.Signal(syscall.SIGTERM) // if this fails, the status below is wrong
	_ = stranger.Wait()
	if status := stranger.ProcessState.Sys().(syscall.WaitStatus); err == nil || status.Signal() != syscall.SIGTERM {
		t.Errorf("the agent returns %v, and the process has ended by %v", err, status.Signal())
	}
}
