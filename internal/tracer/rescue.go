package tracer

import (
	"bytes"
	"errors"
	"fmt"

	"mosix/internal/abi"
	"mosix/internal/mem"
)

// The trap flag of a thread outlives its tracer, and the next trap would kill the process. So while a
// thread of an Unattended process takes single steps, SIGTRAP has a handler of ours, the rescuer. It
// runs only if this agent has died. It clears the flag, restores the thread's mask and the program's
// action for SIGTRAP, and returns into the program.

// rescuerCode is at the start of a page of its own. Its data follows at the offsets below.
var rescuerCode = []byte{
	0xcc,                      // int3: the thread waits here before its first step
	0xff, 0x25, 0x49, 0, 0, 0, // jmp [rescuerRIP]
	// The handler. RDX points to the ucontext.
	0x80, 0xa2, 0xb1, 0, 0, 0, 0xfe, // and byte [rdx+177], 0xfe: the trap flag
	0x48, 0x8b, 0x05, 0x43, 0, 0, 0, // mov rax, [rescuerMask]
	0x48, 0x89, 0x82, 0x28, 0x01, 0, 0, // mov [rdx+296], rax: the mask
	0xb8, abi.SysRtSigaction, 0, 0, 0, // mov eax, rt_sigaction
	0xbf, abi.SIGTRAP, 0, 0, 0, // mov edi, SIGTRAP
	0x48, 0x8d, 0x35, 0x33, 0, 0, 0, // lea rsi, [rescuerOldAction]
	0x31, 0xd2, // xor edx, edx
	0x41, 0xba, 8, 0, 0, 0, // mov r10d, 8
	0x0f, 0x05, // syscall
	0xc3, // ret
	// The restorer.
	0xb8, abi.SysRtSigreturn, 0, 0, 0, // mov eax, rt_sigreturn
	0x0f, 0x05, // syscall
}

// Offsets in the rescuer's page.
const (
	rescuerHandler   = 7
	rescuerRestorer  = 56
	rescuerRIP       = 80
	rescuerMask      = 88
	rescuerOldAction = 96
	rescuerAction    = rescuerOldAction + abi.SigActionSize
)

// withRescuer calls step while the rescuer handles SIGTRAP. The thread then has injectMask. step gets
// its registers, must keep the trap flag set in the kernel, and returns the new registers.
func (t *Thread) withRescuer(step func(abi.Regs) (abi.Regs, error)) (err error) {
	at, err := t.MustCall("mmap", abi.SysMmap, 0, mem.PageSize, abi.ProtRead|abi.ProtExec, abi.MapPrivate|abi.MapAnonymous, ^uint64(0), 0)
	if err != nil {
		return err
	}
	defer func() {
		_, unmapErr := t.MustCall("munmap", abi.SysMunmap, at, mem.PageSize)
		err = errors.Join(err, unmapErr)
	}()
	if err := t.putRescuer(at); err != nil {
		return err
	}
	regs, mask := t.Regs, t.Mask
	t.Regs.RIP, t.Mask = at, injectMask // without a tracer, the next call ends in the rescuer
	_, err = t.MustCall("rt_sigaction", abi.SysRtSigaction, abi.SIGTRAP, at+rescuerAction, 0, 8)
	if err == nil {
		regs, err = step(regs)
	}
	t.Regs, t.Mask = regs, mask
	_, restoreErr := t.MustCall("rt_sigaction", abi.SysRtSigaction, abi.SIGTRAP, at+rescuerOldAction, 0, 8)
	return errors.Join(err, restoreErr)
}

// putRescuer writes the rescuer and its data to the page at address at.
func (t *Thread) putRescuer(at uint64) error {
	b := make([]byte, rescuerAction+abi.SigActionSize)
	copy(b, rescuerCode)
	le.PutUint64(b[rescuerRIP:], t.Regs.RIP)
	le.PutUint64(b[rescuerMask:], t.Mask)
	action := abi.SigAction{Handler: at + rescuerHandler, Restorer: at + rescuerRestorer, Mask: ^uint64(0)}
	action.Flags = abi.SASiginfo | abi.SARestorer | abi.SAOnStack
	action.Put(b[rescuerAction:])
	old := b[rescuerOldAction:rescuerAction]
	err := t.withBytes(old, func(answer mem.Addr) error {
		if _, err := t.MustCall("rt_sigaction", abi.SysRtSigaction, abi.SIGTRAP, 0, uint64(answer), 8); err != nil {
			return err
		}
		_, err := t.Proc.ReadMemory(answer, old)
		return err
	})
	if err != nil {
		return err
	}
	if _, err := t.Proc.WriteMemory(mem.Addr(at), b); err != nil {
		return fmt.Errorf("write a handler for SIGTRAP into %d: %w", t.Proc.PID, err)
	}
	return nil
}

// awaitsRescue reports whether the held thread has yet to run or finish the rescuer of a dead agent.
func (t *Thread) awaitsRescue() bool {
	unblockable := abi.SigBit(abi.SIGKILL) | abi.SigBit(abi.SIGSTOP)
	if t.Regs.EFlags&abi.TrapFlag != 0 && t.Mask|unblockable == injectMask {
		return true
	}
	code := make([]byte, len(rescuerCode))
	_, err := t.Proc.ReadMemory(mem.Addr(t.Regs.RIP&^(mem.PageSize-1)), code)
	return err == nil && bytes.Equal(code, rescuerCode)
}
