package boost

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/test/wait"
)

// scheduled returns the priority that process pid has now, its nice value, and its policy.
func scheduled(t *testing.T, pid int) string {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(b), ") ")
	f := strings.Fields(rest)
	return strings.Join([]string{f[18-3], f[19-3], f[41-3]}, " ")
}

// TestRealTimeLimit: the kernel would count a boost against RLIMIT_RTTIME.
func TestRealTimeLimit(t *testing.T) {
	cmd := exec.Command("sleep", "1000")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
	const none = ^uint64(0)
	if err := kern.SetLimit(cmd.Process.Pid, kern.LimitRTTime, 200000, none); err != nil {
		t.Fatal(err)
	}
	if x := Start(cmd.Process.Pid); x != nil {
		x.End()
		t.Error("a process with a soft limit was boosted")
	}
}

// TestBoost boosts a process and ends that in each possible way. Its nice value and policy must
// stay, and its priority must be its own again.
func TestBoost(t *testing.T) {
	needBoosts(t)
	cmd := exec.Command("sh", "-c", "read line; exec sleep 1000")
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
	own := scheduled(t, cmd.Process.Pid)
	_, rest, _ := strings.Cut(own, " ")
	boosted := "-2 " + rest
	pid, b := cmd.Process.Pid, &boosters{most: 2}
	start := func() *Boost {
		t.Helper()
		x := b.start(pid)
		if x == nil {
			t.Fatal("the process was not boosted")
		}
		wait.For(t, "boost", func() bool { return scheduled(t, pid) == boosted })
		return x
	}
	free := func() {
		t.Helper()
		wait.For(t, "the booster is idle", func() bool { b.mu.Lock(); defer b.mu.Unlock(); return len(b.idle) == 1 && b.count == 1 })
	}
	for range 3 {
		b.end(start())
		if got := scheduled(t, pid); got != own {
			t.Errorf("after the boost: %q, want %q", got, own)
		}
		free()
	}
	b.end(b.start(pid)) // before the booster has begun
	free()
	if got := scheduled(t, pid); got != own {
		t.Errorf("after a boost that ended at once: %q, want %q", got, own)
	}

	x := start()
	if _, err := io.WriteString(in, "\n"); err != nil {
		t.Fatal(err)
	}
	free() // the process has executed sleep
	if got := scheduled(t, pid); got != own {
		t.Errorf("after execve: %q, want %q", got, own)
	}
	other := start()
	b.end(x) // it is over, and its booster has other work
	if got := scheduled(t, pid); got != boosted {
		t.Errorf("the end of an old boost has ended another: %q", got)
	}
	_ = cmd.Process.Kill()
	free()
	b.end(other)
}

func needBoosts(t *testing.T) {
	t.Helper()
	feature.Need(t, feature.Priorities)
	if err := Check(); errors.Is(err, kern.EPERM) {
		feature.Unless(t, fmt.Errorf("real-time priorities in this control group (CONFIG_RT_GROUP_SCHED): %w", err))
	}
}

// TestSleeperGivesWay: at the limit, a new boost replaces the one that was needed longest ago.
func TestSleeperGivesWay(t *testing.T) {
	needBoosts(t)
	b := &boosters{most: 2}
	isBoosted := func(pid int) bool { return strings.HasPrefix(scheduled(t, pid), "-2 ") }
	start := func() (*Boost, int) {
		cmd := exec.Command("sleep", "1000")
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
		x := b.start(cmd.Process.Pid)
		if x == nil {
			t.Fatal("the process was not boosted")
		}
		wait.For(t, "boost", func() bool { return isBoosted(cmd.Process.Pid) })
		return x, cmd.Process.Pid
	}
	caller, callerPID := start()
	sleeper, sleeperPID := start()
	b.renew(caller)
	start()
	if !b.renew(caller) || !isBoosted(callerPID) {
		t.Error("the renewed boost has ended")
	}
	if b.renew(sleeper) || isBoosted(sleeperPID) {
		t.Error("three threads are boosted")
	}
}
