package tracer

import (
	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// Calls such as sigsuspend have a signal mask of their own. When a thread is stopped in one, the
// kernel restores the thread's mask. If the thread were released so, it would get signals that the
// call blocks before it makes the call again. So all signals are blocked until the thread is at the
// entry of the call. There it gets its own mask.

const (
	sysRtSigsuspend = 130
	sysPselect6     = 270
	sysPpoll        = 271
)

// mustEnter reports whether the thread, after PutBack, must be taken to the entry of its call.
func (t *Thread) mustEnter() bool {
	var mask uint64 // the argument that leads to the mask
	switch args := t.Regs.Args(); t.Regs.OrigRAX {
	case sysRtSigsuspend:
		mask = args[0]
	case sysPpoll:
		mask = args[3]
	case abi.SysEpollPwait, abi.SysEpollPwait2:
		mask = args[4]
	case sysPselect6:
		mask = args[5]
	default:
		return false
	}
	// Also if no signal is pending: one can come before the thread gets a processor.
	return abi.IsRestart(int64(t.Regs.RAX)) && int64(t.Regs.RAX) != -abi.ERestartBlock && mask != 0
}

// ignored returns the mask of signals that the thread neither blocks nor handles, and that have no effect.
func (t *Thread) ignored() uint64 {
	st, err := procfs.Default.TaskStatus(t.Proc.PID, t.TID)
	if err != nil {
		return 0
	}
	for sig := 1; sig <= abi.NSig; sig++ {
		if abi.DefaultIgnored(sig) {
			st.SigIgn |= abi.SigBit(sig) &^ st.SigCgt
		}
	}
	return st.SigIgn &^ t.Mask
}

// enterCall lets the thread run to the entry of the call that it makes again. The thread stays held
// there.
func (t *Thread) enterCall() error {
	r := t.Regs
	r.RIP, r.RAX, r.OrigRAX = r.RIP-syscallSize, r.OrigRAX, abi.NoCall
	if err := kern.SetRegs(t.TID, &r); err != nil {
		return gone(err)
	}
	// The kernel keeps an ignored signal for a traced thread. It would wake the call, and the thread's own
	// mask would apply until the call is repeated. So the thread takes such signals on its way.
	ignored := t.ignored()
	if err := kern.SetSigMask(t.TID, ^ignored); err != nil {
		return gone(err)
	}
	if err := kern.SetOptions(t.TID, kern.OptTraceSysGood); err != nil {
		return gone(err)
	}
	for range 100 {
		if err := kern.ToCall(t.TID, t.takeStop()); err != nil {
			return gone(err)
		}
		s, err := t.wait(nil)
		if err != nil {
			return err
		}
		if s.Kind == SyscallStop {
			break
		}
		if s.Kind == SignalStop && ignored&abi.SigBit(s.Signal) == 0 { // SIGSTOP, which cannot be blocked
			if err := t.keepSignal(); err != nil {
				return err
			}
		}
	}
	return gone(kern.SetSigMask(t.TID, t.Mask))
}
