package tracer

import (
	"fmt"
	"slices"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
)

// Most injected calls end with a trap (SIGTRAP), but a program may use SIGTRAP itself. If it
// ignores the signal, a trap would reset the action to the default. If a SIGTRAP is pending, a trap
// would replace it. So in such a process all signals are blocked, including SIGTRAP, and an
// injected call ends with a syscall-exit-stop. That takes three stops instead of one.

const trapBit = 1 << (abi.SIGTRAP - 1)

// readSignals reads from /proc which signals the process catches and ignores. Later calls do
// nothing.
func (p *Process) readSignals() {
	if p.signalsRead {
		return
	}
	p.signalsRead = true
	if st, err := p.FS.Status(p.PID); err == nil {
		p.uncaught = ^uint64(st.SigCgt)
		p.avoidTraps = p.avoidTraps || st.SigIgn&trapBit != 0
	}
}

// mustAvoidTraps reports whether injected calls in t must end without a trap. calls are the next
// calls to inject: one of them may make the process ignore SIGTRAP.
func (t *Thread) mustAvoidTraps(calls ...stub.Call) bool {
	t.Proc.readSignals()
	for _, c := range calls {
		if c.Nr != abi.SysRtSigaction || c.Args[0] != abi.SIGTRAP || c.Args[1] == 0 {
			continue
		}
		var handler [8]byte
		if _, err := t.Proc.ReadMemory(mem.Addr(c.Args[1]), handler[:]); err == nil && le.Uint64(handler[:]) == abi.SigIgn {
			t.Proc.avoidTraps = true
		}
	}
	if t.Mask&trapBit != 0 && !t.trapChecked && !t.Proc.avoidTraps {
		t.trapChecked = true
		t.Proc.avoidTraps = t.pending()&trapBit != 0
	}
	return t.Proc.avoidTraps
}

// isTrap reports whether the SIGTRAP for which the thread has stopped ends the injected call. r has
// the registers at the start, cur has the current ones, and e says how the call ends. A SIGTRAP
// that was sent to the program is stored in ownTraps. A trap at an unexpected address gives
// ErrSpoiled.
func (t *Thread) isTrap(r, cur *abi.Regs, e end) (bool, error) {
	const kernel = 0x80 // SI_KERNEL, the si_code of a breakpoint
	si, err := kern.GetSiginfo(t.TID)
	if err != nil {
		return false, gone(err)
	}
	sent, ended := si.Code() <= 0, false
	switch {
	case e.at != 0:
		// e.at is the address after the breakpoint. A SIGTRAP that was sent at that moment has
		// replaced the trap.
		ended = mem.Addr(cur.RIP) == e.at
	case e.call:
		ended = !sent && cur.RIP == r.RIP+syscallSize
	default:
		ended = !sent && si.Code() != kernel
	}
	if ended && !sent {
		return true, nil
	}
	if !sent && cur.RIP != r.RIP {
		return false, fmt.Errorf("%w: thread %d trapped at %#x instead of %#x", ErrSpoiled, t.TID, cur.RIP, uint64(e.at))
	}
	t.Proc.avoidTraps = true
	t.ownTraps = append(t.ownTraps, si)
	return ended, nil
}

// Taken returns the signals that the thread's stops have removed from the kernel's queue. The image
// of the thread must include them.
func (t *Thread) Taken() []abi.Siginfo {
	t.Stash, t.ownTraps = append(t.Stash, t.ownTraps...), nil
	t.taken = len(t.Stash)
	return slices.Clone(t.Stash)
}

// NotTaken returns the signals in pending that are still in the kernel's queue. pending must begin
// with the signals that Taken has returned.
func (t *Thread) NotTaken(pending []abi.Siginfo) []abi.Siginfo { return pending[t.taken:] }

// QueueLate requeues the program's own SIGTRAPs that arrived during injected calls after the last
// call of Taken.
func (t *Thread) QueueLate() error {
	late := t.ownTraps
	t.ownTraps = nil
	for _, si := range late {
		if err := t.queueSelf(si); err != nil {
			return err
		}
	}
	return nil
}

// throughCall makes the thread execute the system call in r with all signals blocked, and returns
// its registers at the syscall-exit-stop. r.RIP must be at a syscall instruction. forbidden says that
// the process's filter must be suspended for the call.
func (t *Thread) throughCall(r abi.Regs, forbidden bool) (abi.Regs, error) {
	if err := t.aim(&r, ^uint64(0)); err != nil {
		return r, err
	}
	sig := t.takeStop()
	for entered := false; ; {
		if err := kern.ToCall(t.TID, sig); err != nil {
			return r, gone(err)
		}
		sig = 0
		s, err := t.wait(nil)
		if err != nil {
			return r, err
		}
		switch {
		case s.Kind == SyscallStop:
			cur, err := kern.GetRegs(t.TID)
			if err != nil {
				return r, gone(err)
			}
			if cur.RIP != r.RIP+syscallSize {
				return r, fmt.Errorf("%w: thread %d made a call at %#x instead of %#x", ErrSpoiled, t.TID, cur.RIP-syscallSize, r.RIP)
			}
			switch {
			case entered && forbidden:
				return cur, gone(kern.SetOptions(t.TID, t.Proc.Options))
			case entered:
				return cur, nil
			case forbidden:
				if err := t.suspendFilter(&r, &cur); err != nil {
					return r, err
				}
			}
			entered = true
		case s.Kind == SignalStop: // a SIGSTOP, which no mask blocks
			if err := t.keepSignal(); err != nil {
				return r, err
			}
			sig = t.takeStop()
		case s.Kind == Event:
			if err := t.event(s); err != nil {
				return r, err
			}
		}
	}
}

// leaveCall continues the thread from a syscall-exit-stop to a PTRACE_INTERRUPT stop, and restores
// its registers and mask. The kernel restarts an interrupted call only from the second kind of
// stop.
func (t *Thread) leaveCall() error {
	if _, err := t.interruptAgain(); err != nil {
		return err
	}
	return t.settle()
}

// interruptAgain continues the held thread to a PTRACE_INTERRUPT stop. It executes no instruction.
func (t *Thread) interruptAgain() (Stop, error) {
	if err := kern.Interrupt(t.TID); err != nil {
		return Stop{}, gone(err)
	}
	for sig := 0; ; {
		if err := kern.Cont(t.TID, sig); err != nil {
			return Stop{}, gone(err)
		}
		s, err := t.wait(nil)
		if err != nil || s.Kind != SignalStop {
			return s, err
		}
		if err := t.keepSignal(); err != nil {
			return s, err
		}
		sig = t.takeStop()
	}
}

// StopSignal returns the signal by which the process is stopped now, or 0. Unlike Halted, it counts
// a SIGSTOP or SIGCONT that took effect after the tracer's stop. All threads must be held, and
// the region must be mapped.
func (p *Process) StopSignal() (int, error) {
	for _, t := range p.Held() { // a thread takes a pending SIGSTOP on its way to the call
		if _, err := t.MustBatch("getpid", []stub.Call{NewCall(abi.SysGetpid)}); err != nil {
			return 0, err
		}
	}
	s, err := p.Leader().interruptAgain()
	if err != nil || s.Kind != GroupStop {
		return 0, err
	}
	return s.Signal, nil
}

// event handles a ptrace event of an injected call. It stores the ID of a new thread or process in
// NewTask, and returns errExecuted after an execve.
func (t *Thread) event(s Stop) error {
	switch s.Event {
	case kern.EventClone, kern.EventFork, kern.EventVfork:
		n, err := kern.EventMsg(t.TID)
		if err != nil {
			return gone(err)
		}
		t.Proc.NewTask, t.Proc.single = int(n), false
	case kern.EventExec:
		return errExecuted
	}
	return nil
}

// batchByStops is like Batch, but stops at each call. at is the address of a syscall instruction.
func (t *Thread) batchByStops(calls []stub.Call, at mem.Addr) ([]int64, error) {
	out := make([]int64, 0, len(calls))
	for _, c := range calls {
		r := t.Regs
		r.SetCall(c.Nr, c.Args[:]...)
		r.RIP, r.RSP, r.R12 = uint64(at), uint64(t.Proc.Region.Addr(stub.ScratchOff)), t.loan.register()
		cur, err := t.throughCall(r, false)
		if err != nil {
			return out, err
		}
		out = append(out, int64(cur.RAX))
	}
	return out, t.leaveCall()
}

// willQueue must be called before signals are queued in the process. If a SIGTRAP is among them,
// later calls end without a trap.
func (p *Process) willQueue(infos ...abi.Siginfo) {
	for i := range infos {
		p.avoidTraps = p.avoidTraps || infos[i].Signo() == abi.SIGTRAP
	}
}

// pending returns the mask of signals that are pending for the thread or its process. If /proc
// cannot be read, all bits are set.
func (t *Thread) pending() uint64 {
	st, err := procfs.Default.TaskStatus(t.Proc.PID, t.TID)
	if err != nil {
		return ^uint64(0)
	}
	return st.SigPnd | st.ShdPnd
}
