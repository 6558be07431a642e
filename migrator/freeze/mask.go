package freeze

import (
	"mosix/internal/abi"
	"mosix/internal/procfs"
)

// Ended is the mask of a thread that has ended. It differs from all real masks, because no thread
// can block SIGKILL.
const Ended = ^uint64(0)

// IdleMask returns the signal mask of a shadow's thread between system calls. mask is the last
// known mask of the guest's thread. fds are the signals that the process can read from a signalfd.
//
// A signal that the recorder handles is blocked only if it is in both mask and fds. It then stays
// pending at home, where the signalfd is. A signal that would stop the process is blocked if it is
// in mask. An ignored standard signal is always blocked: the mask of the next system call decides
// whether it is dropped or stays pending. An ignored real-time signal is blocked only if it is in
// mask.
func IdleMask(actions *[abi.NSig + 1]abi.SigAction, mask, fds uint64) uint64 {
	if mask == Ended {
		return mask
	}
	// Real-time signals begin at 32. The kernel queues each of them, so ignored signals would fill
	// the queue if they were blocked.
	const realtime = 32
	idle := mask & fds
	for s := 1; s <= abi.NSig; s++ {
		bit := abi.SigBit(s)
		switch a := actions[s]; {
		case s == abi.SIGKILL || s == abi.SIGSTOP || Recorded(s, a):
		case s < realtime && !(a.Handler == abi.SigDfl && abi.DefaultStops(s)):
			idle |= bit
		default:
			idle |= mask & bit
		}
	}
	return idle
}

// SignalFDs lists, as a mask, the signals that process pid can read from its signalfds.
func SignalFDs(pid int) (set uint64) {
	fds, _ := procfs.Default.FDs(pid) // an error means that the process has ended
	for _, fd := range fds {
		if fd.Link == "anon_inode:[signalfd]" {
			i, _ := procfs.Default.FDInfo(pid, fd.N) // an error means that fd has been closed
			set |= i.SigMask
		}
	}
	return set
}
