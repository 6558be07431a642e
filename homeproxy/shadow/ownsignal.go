package shadow

import (
	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/migrator/freeze"
)

// A signal that a process sends to itself must reach the guest before the call's result. That is certain
// only if the calling thread of the shadow records it. The kernel prefers the thread that the call names.

// aimKill returns the arguments of a kill for which the kernel chooses the calling thread, if the signal is
// for the own process and mask admits it. A thread's ID names its whole process too, and the guest's masks
// still decide which thread gets the signal there.
func (s *Shadow) aimKill(sl *slot, args [6]uint64, mask uint64) (aimed [6]uint64, ok bool) {
	sig := int(int32(args[1]))
	if uint64(uint32(args[0])) != s.inner(s.Process.PID) || !s.records(sig) || mask&abi.SigBit(sig) != 0 {
		return args, false
	}
	aimed = args
	if aimed[0] = s.inner(sl.tid); !s.allows(abi.SysKill, aimed) {
		return args, false
	}
	return aimed, true
}

func (s *Shadow) records(sig int) bool {
	return sig > 0 && sig <= abi.NSig && freeze.Recorded(sig, s.actions[sig])
}

// signalComesLate reports whether req sends the process a signal that another thread may record. The
// process must come home for that call.
func (s *Shadow) signalComesLate(sl *slot, req homeproxy.Request) bool {
	sig := int(int32(req.Args[1]))
	if req.Nr != abi.SysKill && req.Nr != abi.SysPidfdSendSignal || len(s.slots) == 1 || !s.records(sig) {
		return false
	}
	blocked := req.Mask & abi.SigBit(sig)
	if blocked&s.fds != 0 || blocked == 0 && sl.tid == s.Process.PID { // it waits for a signalfd, or the caller gets it
		return false
	}
	if req.Nr == abi.SysPidfdSendSignal {
		return s.pidfdMayBeOwn(req.Args)
	}
	_, aimed := s.aimKill(sl, req.Args, req.Mask)
	return !aimed && s.isAmong(int(int32(req.Args[0])))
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
