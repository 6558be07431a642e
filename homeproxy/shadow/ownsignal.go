package shadow

import (
	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/migrator/freeze"
)

// natureOfSignal says whether req of thread tid sends the process a signal that the shadow records. A thread's
// ID names its whole process too, and the guest's masks still decide which thread gets the signal there.
func (s *Shadow) natureOfSignal(tid id.HomePID, req homeproxy.Request) homeend.Nature {
	sig, kills, aimed := int(int32(req.Args[1])), req.Nr == abi.SysKill, req.Args
	if !kills && req.Nr != abi.SysPidfdSendSignal || sig < 1 || sig > abi.NSig || !freeze.Recorded(sig, s.actions[sig]) {
		return homeend.Plain
	}
	switch aimed[0] = s.inner(tid); {
	case req.Mask&abi.SigBit(sig)&s.fds != 0: // it waits for a signalfd
	case kills && uint64(uint32(req.Args[0])) == s.inner(s.Process.PID) && s.allows(abi.SysKill, aimed):
		return homeend.Aimable
	case kills && s.isAmong(int(int32(req.Args[0]))), !kills && s.pidfdMayBeOwn(req.Args):
		return homeend.SignalsSelf
	}
	return homeend.Plain
}

// isAmong reports whether a kill with this first argument reaches the process.
func (s *Shadow) isAmong(pid int) bool {
	if pid >= -1 { // -1 spares the caller
		return pid == 0 || pid == int(s.inner(s.Process.PID))
	}
	st, _ := procfs.Default.Status(s.PID) // an error means that the process has ended
	return len(st.NSPGID) > 0 && st.NSPGID[len(st.NSPGID)-1] == -pid
}

// pidfdMayBeOwn reports whether a pidfd_send_signal may reach the process. A flag can name a process
// group, and a directory of /proc serves as a pidfd without a PID.
func (s *Shadow) pidfdMayBeOwn(args [6]uint64) bool {
	info, _ := procfs.Default.FDInfo(s.PID, int(int32(args[0])))
	return uint32(args[3]) != 0 || info.PID == 0 || s.slots[id.HomePID(info.PID)] != nil
}
