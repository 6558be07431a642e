package shadow

import (
	"os"
	"syscall"
	"testing"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/internal/abi"
	"mosix/internal/id"
)

// TestNatureOfSignal takes the test process for a shadow with two threads.
func TestNatureOfSignal(t *testing.T) {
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
	ownGroup := homeend.SignalsSelf
	if group == 1 { // -1 spares the caller
		ownGroup = homeend.Plain
	}
	const all, term = ^uint64(0), syscall.SIGTERM
	for _, c := range []struct {
		name string
		nr   uint32
		to   int
		sig  syscall.Signal
		mask uint64
		want homeend.Nature
	}{
		{"own PID", abi.SysKill, self, term, 0, homeend.Aimable},
		{"own PID, for a signalfd", abi.SysKill, self, syscall.SIGUSR2, all, homeend.Plain},
		{"other PID", abi.SysKill, 1, term, all, homeend.Plain},
		{"group 0", abi.SysKill, 0, term, 0, homeend.SignalsSelf},
		{"group 0, no signal", abi.SysKill, 0, 0, 0, homeend.Plain},
		{"group 0, SIGKILL", abi.SysKill, 0, syscall.SIGKILL, 0, homeend.Plain},
		{"own group", abi.SysKill, -group, term, 0, ownGroup},
		{"other group", abi.SysKill, -group - 2, term, 0, homeend.Plain},
		{"all others", abi.SysKill, -1, term, 0, homeend.Plain},
		{"own pidfd", abi.SysPidfdSendSignal, pidfd(self), term, 0, homeend.SignalsSelf},
		{"other pidfd", abi.SysPidfdSendSignal, pidfd(1), term, 0, homeend.Plain},
	} {
		req := homeproxy.Request{Nr: c.nr, Args: [6]uint64{uint64(c.to), uint64(c.sig)}, Mask: c.mask}
		if got := s.natureOfSignal(second.tid, req); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
