package home

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"mosix/homeproxy"
	"mosix/internal/id"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/migrator/freeze"
	"mosix/node/ferry"
)

// TestStrangerIsNoChild: a user can write any PID into the region of a shadow, as the result of its clone.
// The agent must leave that process alone.
func TestStrangerIsNoChild(t *testing.T) {
	stranger := exec.Command("sleep", "600")
	if err := stranger.Start(); err != nil {
		t.Fatal(err)
	}
	pid := stranger.Process.Pid
	start, err := freeze.StartTime(pid)
	if err != nil {
		t.Fatal(err)
	}
	h := New(Options{Env: &ferry.Env{}})
	a := &away{h: h, r: &record{}, uid: 1000, region: &region.Region{File: os.Stdin, Base: stub.Base, Slots: 2}}
	for _, r := range []*record{{}, {State: State{away: &away{uid: 1001, epoch: freeze.FirstEpoch}}}} { // at home, and away for another user
		h.records[id.Process{PID: id.HomePID(pid), Start: start}] = r
		if err := a.adoptChild(pid, 0, func(homeproxy.Blob) { t.Error("the host is told of a child") }); err == nil {
			t.Error("the agent reports no error")
		}
	}
	_ = stranger.Process.Signal(syscall.SIGTERM) // if this fails, the status below is wrong
	_ = stranger.Wait()
	if status := stranger.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGTERM {
		t.Errorf("the process has ended by %v", status.Signal())
	}
}

// TestChildAfterSetuid: a child has the UID that its parent has now, not the one with which it left.
func TestChildAfterSetuid(t *testing.T) {
	now := uint32(os.Geteuid())
	a := &away{r: &record{id: id.Process{PID: id.HomePID(os.Getpid())}}, uid: now + 1}
	for uid, want := range map[uint32]bool{now: true, now + 2: false} {
		if got := a.mayHaveCreated(&away{uid: uid, epoch: freeze.FirstEpoch}); got != want {
			t.Errorf("a process with UID %d counts as a child: %t", uid, got)
		}
	}
}
