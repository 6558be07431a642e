package tracer

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
)

// Some calls that a stop has interrupted cannot be repeated with the same arguments. The thread
// then takes a detour: a few instructions make other calls, restore the registers and return to the
// program. The code is in a page of the process, and the state is on the thread's stack. So a
// detour needs no agent, and moves with the process.

// detourPage is the address of the code. A process keeps the page, so new code may only be
// appended.
const detourPage = stub.Base - 1<<20

// redZone is how many bytes below RSP belong to the program.
const redZone = 128

// detour is the state of a detour. RSP points to it.
type detour struct {
	Args    [6]uint64 // the program's call, which returns to RIP
	RIP, Nr uint64
	Done    uint64 // the result so far
	FD      int32  // FD, Events and Revents are the struct pollfd of ppoll
	Events  uint16
	Revents uint16
	Ends    uint64   // the bits of Revents that end the transfer
	Time    [2]int64 // the timeout of ppoll, or the deadline of futex
	Steps   [2]step
	Message [7]uint64 // a struct msghdr for the second step, or a struct iovec for the first
}

// step is a call that transfers a part of the data. The next step follows if it returns Want.
type step struct {
	Nr   uint64
	Args [4]uint64
	Want uint64
}

// Offsets in a detour, and its size.
const detourRIP, detourDone, detourPoll, detourEnds, detourTime, detourSteps, detourMessage, detourSize = 48, 64, 72, 80, 88, 104, 200, 256

// detourAt has the addresses that follow the syscall instructions of the code.
type detourAt struct {
	poll, single, sysV uint64
	steps              [2]uint64
	older              int // length of the code without sysV, which old checkpoints and running programs have
}

var detourCode, afterCall = assembleDetour()

// assembleDetour returns the code of detours. A transfer begins with ppoll, because a signal
// handler always ends that call, as it ends a partly done transfer.
func assembleDetour() (b []byte, at detourAt) {
	var exits []int
	put := func(x ...byte) { b = append(b, x...) }
	stack := func(off int, op ...byte) { b = le.AppendUint32(append(append(b, op...), 0x24), uint32(off)) }
	exitIf := func(cc byte) { put(0x0f, cc, 0, 0, 0, 0); exits = append(exits, len(b)) }
	syscall := func() uint64 { put(0x0f, 0x05); return uint64(detourPage) + uint64(len(b)) }
	load := func(off, n int) { // mov rdi, rsi, rdx, r10, r8, r9 from [rsp+off]
		for i, r := range [][2]byte{{0x48, 0xbc}, {0x48, 0xb4}, {0x48, 0x94}, {0x4c, 0x94}, {0x4c, 0x84}, {0x4c, 0x8c}}[:n] {
			stack(off+8*i, r[0], 0x8b, r[1])
		}
	}
	back := func() {
		load(0, 6)
		stack(detourRIP, 0x48, 0x8b, 0x8c)          // mov rcx, [RIP]: every system call changes rcx
		stack(detourSize+redZone, 0x48, 0x8d, 0xa4) // lea rsp, [the program's stack]
		put(0xff, 0xe1)                             // jmp rcx
	}
	const jne, jle, stepSize = 0x85, 0x8e, 48

	at.single = syscall()
	back()

	at.poll = syscall()
	put(0x48, 0x85, 0xc0) // test rax, rax
	exitIf(jle)
	stack(detourPoll+6, 0x0f, 0xb7, 0x84) // movzx eax, word [Revents]
	stack(detourEnds, 0x85, 0x84)         // test [Ends], eax
	exitIf(jne)
	for i := range at.steps {
		off := detourSteps + i*stepSize
		stack(off, 0x48, 0x8b, 0x84) // mov rax, [Nr]
		load(off+8, 4)
		at.steps[i] = syscall()
		put(0x48, 0x85, 0xc0) // test rax, rax
		exitIf(jle)
		stack(detourDone, 0x48, 0x01, 0x84) // add [Done], rax
		stack(off+40, 0x48, 0x3b, 0x84)     // cmp rax, [Want]
		exitIf(jne)
	}
	for _, end := range exits {
		le.PutUint32(b[end-4:], uint32(len(b)-end))
	}
	stack(detourDone, 0x48, 0x8b, 0x84) // mov rax, [Done]
	back()

	at.older = len(b)
	at.sysV = syscall()
	put(0x48, 0x83, 0xf8, 256-abi.EINVAL) // cmp rax, -EINVAL
	put(0x75, 2, 0xb0, 256-abi.EIDRM)     // jne +2; mov al, -EIDRM
	back()
	return b, at
}

// detourFor returns the address that the detour of a thread with the registers r has.
func detourFor(r *abi.Regs) uint64 { return r.RSP - redZone - detourSize }

// divert changes r, so that the thread takes detour d. It begins with the call nr, which returns to
// rip. If a signal handler runs first, that call fails with EINTR.
func (t *Thread) divert(r *abi.Regs, d *detour, rip, nr uint64, args ...uint64) error {
	if err := t.mapDetours(); err != nil {
		return err
	}
	d.Args, d.RIP, d.Nr = r.Args(), r.RIP, r.OrigRAX
	b, err := binary.Append(nil, le, d)
	if err != nil {
		return err
	}
	// WriteMemory would also write to the guard page of a full stack.
	at := mem.Addr(detourFor(r))
	if n, err := kern.WriteVM(t.Proc.PID, b, mem.Range{Start: at, End: at + detourSize}); n != detourSize {
		return fmt.Errorf("thread %d has no room on its stack to continue its call (%v)", t.TID, err)
	}
	setArgs(r, [6]uint64(args))
	r.RSP, r.RIP, r.OrigRAX, r.RAX = uint64(at), rip, nr, ^uint64(abi.ERestartNoHnd-1)
	return nil
}

func setArgs(r *abi.Regs, a [6]uint64) {
	r.RDI, r.RSI, r.RDX, r.R10, r.R8, r.R9 = a[0], a[1], a[2], a[3], a[4], a[5]
}

// Unwind ends the detour of a thread whose step has just transferred data. r then shows the
// program's own call, which returns all that is done. So detours do not pile up on the stack.
func (t *Thread) Unwind(r *abi.Regs) error {
	if r.OrigRAX == abi.NoCall || int64(r.RAX) <= 0 || r.RIP != afterCall.steps[0] && r.RIP != afterCall.steps[1] {
		return nil
	}
	var d detour
	b := make([]byte, detourSize)
	if _, err := t.Proc.ReadMemory(mem.Addr(r.RSP), b); err != nil {
		return fmt.Errorf("read the stack of thread %d: %w", t.TID, err)
	}
	if _, err := binary.Decode(b, le, &d); err != nil {
		return err
	}
	setArgs(r, d.Args)
	r.RSP, r.RIP, r.OrigRAX, r.RAX = r.RSP+detourSize+redZone, d.RIP, d.Nr, d.Done+r.RAX
	return nil
}

// mapDetours gives the process the page with the code of detours, unless it has one.
func (t *Thread) mapDetours() error {
	have := make([]byte, len(detourCode))
	_, err := t.Proc.ReadMemory(detourPage, have)
	if err == nil && bytes.Equal(have, detourCode) {
		return nil
	}
	if err != nil || !bytes.HasPrefix(have, detourCode[:afterCall.older]) {
		defer t.Roomy()()
		if _, err := t.MustCall("mmap", abi.SysMmap, uint64(detourPage), mem.PageSize, abi.ProtRead|abi.ProtExec,
			abi.MapPrivate|abi.MapAnonymous|abi.MapFixedNoReplace, ^uint64(0), 0); err != nil {
			return err
		}
	}
	_, err = t.Proc.WriteMemory(detourPage, detourCode)
	return err
}

// WaitUntil replaces the thread's interrupted FUTEX_WAIT, whose timeout is relative, by a wait with
// a deadline. No later move can prolong that wait. until is in ns of the thread's CLOCK_MONOTONIC.
func (t *Thread) WaitUntil(until int64) error {
	const waitBitset, matchAny = 9, 0xffffffff
	if !t.Allows(abi.SysFutex) {
		return ErrFilter
	}
	r := &t.Regs
	d := detour{Time: [2]int64{until / 1e9, until % 1e9}}
	return t.divert(r, &d, afterCall.single, abi.SysFutex, r.RDI, r.RSI|waitBitset, r.RDX, detourFor(r)+detourTime, 0, matchAny)
}

// awaitSysV makes the thread repeat its wait for a System V object in a detour that turns EINVAL into EIDRM.
// The kernel has accepted the arguments once, so EINVAL can only mean that the object was removed.
// msgsnd and msgrcv are cancellation points, and pthread_cancel cannot unwind the stack from a detour.
// So they take it only in a process with one thread.
func (t *Thread) awaitSysV(r *abi.Regs) error {
	waited := int64(r.RAX) == -abi.ERestartNoHnd || int64(r.RAX) == -abi.ERestartBlock
	cancels := (r.OrigRAX == syscall.SYS_MSGSND || r.OrigRAX == syscall.SYS_MSGRCV) && kern.Threads(t.Proc.PID) != 1
	if !waited || cancels || r.RIP == afterCall.sysV || !t.Allows(uint32(r.OrigRAX)) {
		return nil
	}
	args := r.Args()
	return t.divert(r, &detour{}, afterCall.sysV, r.OrigRAX, args[:]...)
}
