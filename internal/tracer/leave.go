package tracer

import (
	"errors"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
)

// Leave lets the held thread execute single instructions until it is outside of r, but at most most
// of them. A thread in a system call stays where it is. So does one whose next instruction faults:
// it faults again when the thread is released.
func (t *Thread) Leave(r mem.Range, most int) error {
	if t.Regs.OrigRAX != abi.NoCall || !r.Contains(mem.Addr(t.Regs.RIP)) {
		return nil
	}
	if t.Proc.Unattended && t.Proc.findEpilogue() {
		return t.withRescuer(func(from abi.Regs) (abi.Regs, error) { return t.stepByFlag(from, r, most) })
	}
	for ; most > 0 && r.Contains(mem.Addr(t.Regs.RIP)); most-- {
		next, err := t.runTo(t.Regs, end{})
		if errors.Is(err, ErrSpoiled) {
			break
		}
		if err != nil {
			return err
		}
		next.OrigRAX = abi.NoCall // if the instruction was a system call, it is complete
		t.Regs = next
	}
	return t.settle()
}

// stepByFlag is Leave for a thread with the registers from. It returns the new registers. It sets the
// trap flag itself: the flag of PTRACE_SINGLESTEP could not be cleared together with other registers.
func (t *Thread) stepByFlag(from abi.Regs, r mem.Range, most int) (abi.Regs, error) {
	now := from
	from.EFlags |= abi.TrapFlag
	if err := kern.SetRegs(t.TID, &from); err != nil {
		return now, gone(err)
	}
	for ; most > 0 && r.Contains(mem.Addr(now.RIP)); most-- {
		faulted, err := t.runToTrap()
		if err != nil {
			return now, err
		}
		next, err := kern.GetRegs(t.TID)
		if err != nil {
			return now, gone(err)
		}
		next.EFlags &^= abi.TrapFlag
		next.OrigRAX = abi.NoCall // if the instruction was a system call, it is complete
		now = next
		if faulted {
			break
		}
	}
	return now, nil
}

// runToTrap continues a thread that has the trap flag, until it stops for SIGTRAP or for a fault.
func (t *Thread) runToTrap() (faulted bool, err error) {
	for {
		if err := kern.Cont(t.TID, t.takeStop()); err != nil {
			return false, gone(err)
		}
		s, err := t.wait(nil)
		if err != nil {
			return false, err
		}
		if s.Kind != SignalStop {
			continue
		}
		si, err := kern.GetSiginfo(t.TID)
		if err != nil {
			return false, gone(err)
		}
		switch {
		case isFault(si):
			return true, nil
		case s.Signal == abi.SIGTRAP && si.Code() <= 0: // sent to the program
			t.Proc.avoidTraps = true
			t.ownTraps = append(t.ownTraps, si)
			return false, nil
		case s.Signal == abi.SIGTRAP:
			return false, nil
		}
		if err := t.keepSignal(); err != nil {
			return false, err
		}
	}
}
