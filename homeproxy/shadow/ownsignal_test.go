package shadow

import (
	"os"
	"syscall"
	"testing"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
)

// TestSignalComesLate takes the test process for a shadow with two threads.
func TestSignalComesLate(t *testing.T) {
	self, group := os.Getpid(), syscall.Getpgrp()
	first, second := &slot{tid: id.HomePID(self)}, &slot{tid: 1 << 30}
	s := &Shadow{slots: map[id.HomePID]*slot{first.tid: first, second.tid: second}, fds: abi.SigBit(int(syscall.SIGUSR2))}
	s.PID, s.Process.PID = self, first.tid
	pidfd := func(pid int) int {
		fd, _, errno := syscall.Syscall(abi.SysPidfdOpen, uintptr(pid), 0, 0)
		if errno != 0 {
			t.Fatal(errno)
		}
		t.Cleanup(func() { _ = syscall.Close(int(fd)) })
		return int(fd)
	}
	const all, term = ^uint64(0), syscall.SIGTERM
	for _, c := range []struct {
		name string
		from *slot
		nr   uint32
		to   int
		sig  syscall.Signal
		mask uint64
		late bool
	}{
		{"own PID", second, abi.SysKill, self, term, 0, false},
		{"own PID, blocked", first, abi.SysKill, self, term, all, true},
		{"own PID, for a signalfd", second, abi.SysKill, self, syscall.SIGUSR2, all, false},
		{"other PID", second, abi.SysKill, 1, term, all, false},
		{"group 0, first thread", first, abi.SysKill, 0, term, 0, false},
		{"group 0", second, abi.SysKill, 0, term, 0, true},
		{"group 0, no signal", second, abi.SysKill, 0, 0, 0, false},
		{"group 0, SIGKILL", second, abi.SysKill, 0, syscall.SIGKILL, 0, false},
		{"own group", second, abi.SysKill, -group, term, 0, group != 1},
		{"other group", second, abi.SysKill, -group - 2, term, 0, false},
		{"all others", second, abi.SysKill, -1, term, 0, false},
		{"own pidfd", second, abi.SysPidfdSendSignal, pidfd(self), term, 0, true},
		{"other pidfd", second, abi.SysPidfdSendSignal, pidfd(1), term, 0, false},
	} {
		req := homeproxy.Request{Nr: c.nr, Args: [6]uint64{uint64(c.to), uint64(c.sig)}, Mask: c.mask}
		if got := s.signalComesLate(c.from, req); got != c.late {
			t.Errorf("%s: got %v, want %v", c.name, got, c.late)
		}
	}
}
