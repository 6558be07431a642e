package tracer

import (
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// Calls such as sigsuspend have a signal mask of their own. When a thread is stopped in such a
// call, the kernel restores the thread's normal mask. If the thread were released in that state,
// signals that the call blocks could arrive before the call restarts. So enterCall blocks signals
// until the thread is at the entry of the call, and only then restores the normal mask.

const (
	sysRtSigsuspend = 130
	sysPselect6     = 270
	mostEntries     = 8 // a flood of ignored signals must not hold the thread for ever
)

// mustEnter reports whether the thread needs enterCall after PutBack: it restarts a call that has
// its own signal mask.
func (t *Thread) mustEnter() bool {
	var mask uint64 // the argument that points to the mask
	switch args := t.Regs.Args(); t.Regs.OrigRAX {
	case sysRtSigsuspend:
		mask = args[0]
	case abi.SysPpoll:
		mask = args[3]
	case abi.SysEpollPwait, abi.SysEpollPwait2:
		mask = args[4]
		// PTRACE_DETACH marks the thread as if it had a signal. The call clears that mark only if it
		// changes the mask. Otherwise it would fail with EINTR.
		if mask != 0 && t.isOwnMask(mem.Addr(mask)) {
			return false
		}
	case sysPselect6:
		mask = args[5]
	default:
		return false
	}
	// This holds even if no signal is pending: one can arrive before the thread gets a processor.
	return abi.IsRestart(int64(t.Regs.RAX)) && int64(t.Regs.RAX) != -abi.ERestartBlock && mask != 0
}

// isOwnMask reports whether the signal set at this address is the thread's normal mask.
func (t *Thread) isOwnMask(at mem.Addr) bool {
	var set [8]byte
	_, err := t.Proc.ReadMemory(at, set[:])
	if err != nil {
		return false
	}
	unblockable := abi.SigBit(abi.SIGKILL) | abi.SigBit(abi.SIGSTOP)
	return binary.LittleEndian.Uint64(set[:])|unblockable == t.Mask|unblockable
}

// ignored returns the mask of the unblocked signals that the thread ignores, explicitly or by
// default.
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

// enterCall lets the thread run to the entry of the system call that it restarts. The thread stays
// held in that syscall-enter-stop. In a flood of signals it stays in a signal stop, with its own registers.
func (t *Thread) enterCall() error {
	r := t.Regs
	r.RIP, r.RAX, r.OrigRAX = r.RIP-syscallSize, r.OrigRAX, abi.NoCall
	e, safe := t.putEpilogue()
	if safe { // the thread enters a harmless call, which is then replaced
		r.RIP, r.RAX, r.R12 = uint64(e.code), abi.SysGettid, t.loan.register()
	}
	harmless, call := r, t.Regs
	harmless.RIP, harmless.OrigRAX = r.RIP+syscallSize, r.RAX
	call.RAX = ^uint64(kern.ENOSYS - 1) // as the kernel sets it at the entry
	for entries := 1; ; entries++ {
		// The kernel queues even ignored signals for a traced thread. Such a signal would interrupt the
		// call, and the thread's normal mask would apply until the call restarts. So these signals stay
		// unblocked, and the thread discards them before it enters the call.
		ignored := t.ignored()
		if err := t.runToCall(&r, ignored); errors.Is(err, errFlood) { // the kernel restarts the call, as after any stop
			return gone(errors.Join(kern.SetRegs(t.TID, &t.Regs), kern.SetSigMask(t.TID, t.Mask)))
		} else if err != nil {
			return err
		}
		t.Proc.hurry.unboost(t.TID)
		if err := kern.SetSigMask(t.TID, t.Mask); err != nil || !safe {
			return gone(err)
		}
		// One more may have come while this agent waited for a processor. This look is the last step
		// before the detach, because no request can do both.
		last := entries == mostEntries || t.Proc.followed || !t.Allows(abi.SysGettid)
		if err := kern.SetRegs(t.TID, &call); err != nil || last || !t.pends(ignored) {
			return gone(err)
		}
		if err := t.runToCall(&harmless, 0); err != nil { // to the exit of that call
			return err
		}
	}
}

// runToCall lets the thread run from the registers r to its next syscall-stop. It blocks all signals
// but those in the mask ignored, which it discards.
func (t *Thread) runToCall(r *abi.Regs, ignored uint64) error {
	if err := kern.SetRegs(t.TID, r); err != nil {
		return gone(err)
	}
	if err := kern.SetSigMask(t.TID, ^ignored); err != nil {
		return gone(err)
	}
	return t.toCall(ignored)
}

// pends reports whether a signal in mask is among the first that wait for the held thread or its process.
func (t *Thread) pends(mask uint64) bool {
	own, _ := kern.PeekSome(t.TID, false, 0)   // the next request fails too
	shared, _ := kern.PeekSome(t.TID, true, 0) // likewise
	return slices.ContainsFunc(append(own, shared...), func(si abi.Siginfo) bool { return mask&abi.SigBit(si.Signo()) != 0 })
}

// Advance lets a thread run through its next system call, even if its process is stopped, and holds it again.
// A call that would wait is interrupted. No call may have been injected into the thread.
func (t *Thread) Advance() error {
	if err := t.toCall(0); err != nil && !errors.Is(err, errFlood) { // the caller sees where it stands
		return err
	}
	if err := errors.Join(kern.SetOptions(t.TID, t.Proc.Options), kern.Interrupt(t.TID), kern.Cont(t.TID, t.takeStop())); err != nil {
		return gone(err)
	}
	return t.awaitStop(time.Time{})
}

var errFlood = errors.New("signals keep the thread from its next system call")

// toCall lets the thread run to its next syscall-stop. It discards the signals in the mask ignored.
func (t *Thread) toCall(ignored uint64) error {
	for range 100 {
		if err := kern.ToCall(t.TID, t.takeStop()); err != nil {
			return gone(err)
		}
		s, err := t.wait(nil)
		if err != nil {
			return err
		}
		if s.Kind == SyscallStop {
			return nil
		}
		if s.Kind == SignalStop && ignored&abi.SigBit(s.Signal) == 0 { // SIGSTOP, which cannot be blocked
			if err := t.keepSignal(); err != nil {
				return err
			}
		}
	}
	return errFlood
}
