package tracer

import (
	"encoding/binary"

	"mosix/internal/abi"
	"mosix/internal/mem"
)

// If the agent dies during an injected call, the trap at the end of the call kills the process.
// Without a trap the process would keep running in the injected code. So a process that runs its
// own program (Unattended) makes the call in the epilogue, a few instructions at the unused end of
// the vDSO.
// The epilogue ends the call with a signal that only a tracer notices: it is ignored by default,
// and the program neither catches nor blocks it. If the tracer has died, the next instructions
// restore the thread's mask and registers, and jump back into the program. If there is no such
// signal, the call ends with a syscall-exit-stop, which is slower.

var le = binary.LittleEndian

// syscallSize is the length of the syscall instruction, in bytes.
const syscallSize = 2

// endBytes is the space reserved for the epilogue, before the SpareBytes.
const endBytes = 256

// ReservedBytes is how many bytes at the end of the vDSO this package overwrites.
const ReservedBytes = SpareBytes + endBytes

// end says how an injected call ends.
type end struct {
	at   mem.Addr // address at which the thread stops; 0: after one instruction
	sig  int      // the signal that stops the thread; 0: SIGTRAP, or none in an epilogue
	code mem.Addr // address of the epilogue; 0: a trap ends the call
	call bool     // with at == 0: the stepped instruction is a system call
}

// unseenSignal returns a signal that has no effect on thread t: it is ignored by default, and the
// program neither catches nor blocks it. It returns 0 if there is none.
func (t *Thread) unseenSignal() int {
	p := t.Proc
	p.readSignals()
	for _, sig := range []int{abi.SIGURG, abi.SIGWNCH, abi.SIGCHLD} {
		if p.uncaught&^t.Mask&abi.SigBit(sig) != 0 {
			return sig
		}
	}
	return 0
}

// putEpilogue writes the epilogue for an injected call of t into the process. The first instruction
// of the epilogue makes the call. ok is false if no epilogue can be used.
func (t *Thread) putEpilogue() (e end, ok bool) {
	p := t.Proc
	if !p.Unattended {
		return e, false
	}
	sig := t.unseenSignal()
	if !p.findEpilogue() {
		p.Unattended = false
		return e, false
	}
	code, stop := epilogue(&t.Regs, t.Mask, sig, t.loan.opens())
	if _, err := p.WriteMemory(p.epilogueAt, code); err != nil {
		return e, false
	}
	return end{at: p.epilogueAt + mem.Addr(stop), sig: sig, code: p.epilogueAt}, true
}

// findEpilogue sets p.epilogueAt, and reports whether the vDSO has room there.
func (p *Process) findEpilogue() bool {
	if p.epilogueAt == 0 {
		if hi, err := p.vdsoEnd(ReservedBytes); err == nil {
			p.epilogueAt = hi - ReservedBytes
		}
	}
	return p.epilogueAt != 0
}

// Unfinished reports whether the held thread is still in a call that a dead agent has injected, because
// its process is stopped or frozen. Then only the epilogue or the rescuer has the program's registers and mask.
func (t *Thread) Unfinished() bool {
	p, at := t.Proc, mem.Addr(t.Regs.RIP)
	return p.findEpilogue() && at >= p.epilogueAt && at < p.epilogueAt+endBytes ||
		at >= p.Region.At(p.Code.At.Batch) && at < p.Region.At(p.Code.At.BatchEnd) ||
		t.awaitsRescue()
}

// epilogue returns the machine code of the epilogue. The code makes a system call and keeps the
// result in R15. Then it sends signal sig to its own thread, which stops at offset stop. Then it
// closes the descriptor in R12, unless that is negative, and restores mask and the registers in r.
// opens says that the call returns that descriptor. For a single call, the thread enters at offset 0
// with the call in its registers. After a batch it enters at the second instruction.
func epilogue(r *abi.Regs, mask uint64, sig int, opens bool) (code []byte, stop int) {
	var b []byte
	put := func(x ...byte) { b = append(b, x...) }
	imm32 := func(x uint32) { b = binary.LittleEndian.AppendUint32(b, x) }
	imm64 := func(x uint64) { b = binary.LittleEndian.AppendUint64(b, x) }
	syscall := func() { put(0x0f, 0x05) }
	var holes [3]int // offsets of the displacements that point to flags, mask and RIP after the code
	hole := func(i int) { holes[i] = len(b); imm32(0) }

	syscall()
	put(0x49, 0x89, 0xc7) // mov r15, rax
	if opens {
		put(0x49, 0x89, 0xc4) // mov r12, rax
	} else {
		put(0x4d, 0x89, 0xe4) // mov r12, r12: a thread may stand at the stop of the last epilogue
	}
	put(0xb8) // mov eax, gettid
	imm32(abi.SysGettid)
	syscall()
	put(0x89, 0xc7) // mov edi, eax
	put(0xbe)       // mov esi, sig
	imm32(uint32(sig))
	put(0xb8) // mov eax, tkill
	imm32(abi.SysTkill)
	syscall()
	stop = len(b)

	put(0x44, 0x89, 0xe7) // mov edi, r12d
	put(0xb8)             // mov eax, close
	imm32(abi.SysClose)
	syscall()
	put(0x48, 0x8d, 0x25) // lea rsp, [flags]: all other signals are blocked, so no handler uses this stack
	hole(0)
	put(0x9d)       // popfq
	put(0x48, 0xbc) // mov rsp, …
	imm64(r.RSP)
	put(0xb8) // rt_sigprocmask(SIG_SETMASK, mask, 0, 8); mov and lea do not change the flags
	imm32(abi.SysRtSigprocmask)
	put(0xbf)
	imm32(2)
	put(0x48, 0x8d, 0x35) // lea rsi, [mask]
	hole(1)
	put(0xba)
	imm32(0)
	put(0x41, 0xba)
	imm32(8)
	syscall()
	rip, rax := r.RIP, r.RAX
	if r.OrigRAX != abi.NoCall && abi.IsRestart(int64(rax)) {
		rip -= 2 // restart the interrupted system call
		if rax = r.OrigRAX; int64(r.RAX) == -abi.ERestartBlock {
			rax = abi.SysRestartSyscall
		}
	}
	for _, m := range []struct {
		rex, op byte
		x       uint64
	}{
		{0x48, 0xb8, rax}, {0x48, 0xb9, r.RCX}, {0x48, 0xba, r.RDX}, {0x48, 0xbe, r.RSI}, {0x48, 0xbf, r.RDI},
		{0x49, 0xb8, r.R8}, {0x49, 0xb9, r.R9}, {0x49, 0xba, r.R10}, {0x49, 0xbb, r.R11},
		{0x49, 0xbc, r.R12}, {0x49, 0xbd, r.R13}, {0x49, 0xbe, r.R14}, {0x49, 0xbf, r.R15},
	} {
		put(m.rex, m.op)
		imm64(m.x)
	}
	put(0xff, 0x25) // jmp [where]
	hole(2)
	for i, x := range []uint64{r.EFlags, mask, rip} {
		binary.LittleEndian.PutUint32(b[holes[i]:], uint32(len(b)-holes[i]-4))
		imm64(x)
	}
	return b, stop
}
