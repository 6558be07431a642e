#include "go_asm.h"
#include "textflag.h"

// MARK(n) is an eight-byte no-op that contains n. Load searches for these marks to find the labels.
#define MARK(n) BYTE $0x0F; BYTE $0x1F; BYTE $0x84; BYTE $0x00; LONG $(0x4D530000+n)

#define SYS_pwrite64 18
#define SYS_wait4 61
#define SYS_kill 62
#define SYS_futex 202
#define SYS_clock_gettime 228
#define SYS_exit_group 231
#define SYS_rt_sigprocmask 14
#define SYS_rt_sigreturn 15
#define SYS_rt_sigtimedwait 128
#define SYS_pause 34
#define SIGTRAP 5
#define SIGKILL 9
#define SI_KERNEL 0x80
#define FUTEX_WAIT 0
#define FUTEX_WAKE 1
#define SIG_SETMASK 2
#define SIGILL 4
#define SIGSEGV 11

// Offsets in struct ucontext.
#define UC_STACK 16
#define UC_STACK_FLAGS 24
#define UC_RDI 104
#define UC_RSI 112
#define UC_RBX 128
#define UC_RDX 136
#define UC_RAX 144
#define UC_RCX 152
#define UC_RSP 160
#define UC_RIP 168
#define UC_FLAGS 176
#define UC_FPSTATE 224
#define UC_MASK 296
#define UC_SIZE 304

// ANSWER puts a word of Lacking.Leaf0 of the region at R9 into the context at R10.
#define ANSWER(word, register) \
	MOVL (const_LackingOff+Lacking_Leaf0+word)(R9), AX; \
	MOVQ AX, register(R10)

// REALTIME converts the monotonic time in AX to home's realtime, as ClockLine.At does. R9 is the
// address of the region. CX, DX, DI and R11 are overwritten. The macro starts again if the agent
// changes ClockCount during the conversion.
#define REALTIME(again, late, near) \
again: \
	MOVL (const_HeaderOff+Header_ClockCount)(R9), R11 \
	MOVL R11, DI \
	ANDL $1, DI \
	SHLL $6, DI \
	LEAQ (const_HeaderOff+Header_Clock)(R9)(DI*1), DI \
	MOVQ AX, CX \
	SUBQ ClockLine_Base(DI), CX \
	MOVQ ClockLine_Rate(DI), DX \
	JGE late \
	MOVQ ClockLine_Before(DI), DX \
	CMPQ CX, $-0x80000000 \
	JGE near \
	XORL CX, CX \
late: \
	CMPQ CX, ClockLine_Span(DI) \
	JLE near \
	MOVQ ClockLine_Span(DI), CX \
near: \
	IMULQ CX, DX \
	SARQ $const_ClockBits, DX \
	ADDQ ClockLine_Offset(DI), DX \
	CMPL R11, (const_HeaderOff+Header_ClockCount)(R9) \
	JNE again \
	ADDQ DX, AX

// func blobAddr() unsafe.Pointer
TEXT ·blobAddr(SB), NOSPLIT, $0-8
	LEAQ ·blob(SB), AX
	MOVQ AX, ret+0(FP)
	RET

// blob is the code that is copied into processes. R15 points to the table of calls, the slot or the
// Keeper. R14 points to the Header, or holds a count or a time.
TEXT ·blob(SB), NOSPLIT|NOFRAME, $0
	MARK(1) // ELF entry of the keeper: wait until the agent changes the registers
start:
	MOVL $SYS_pause, AX
	SYSCALL
	JMP start

	MARK(2) // a single injected call: its number and arguments are in registers
	SYSCALL
	BYTE $0xCC
// The agent died during an injected call, and the recorder got the trap. Wait for the next agent,
// with signals blocked.
orphan:
	MOVL $SYS_pause, AX
	SYSCALL
	JMP  orphan

	MARK(3) // a batch: R15 = first Call, R14 = number of calls, R13 = jump target at the end (0: trap)
batch:
	TESTQ R14, R14
	JEQ   batchend
	MOVQ  Call_Nr(R15), AX
	MOVQ  (Call_Args+0)(R15), DI
	MOVQ  (Call_Args+8)(R15), SI
	MOVQ  (Call_Args+16)(R15), DX
	MOVQ  (Call_Args+24)(R15), R10
	MOVQ  (Call_Args+32)(R15), R8
	MOVQ  (Call_Args+40)(R15), R9
	SYSCALL
	MOVQ  AX, Call_Ret(R15)
	ADDQ  $const_CallSize, R15
	DECQ  R14
	JMP   batch
batchend:
	TESTQ R13, R13
	JEQ   trap
	JMP   R13
trap:
	BYTE $0xCC
	MARK(4)
	JMP orphan

	MARK(5) // the shadow's loop: R15 = slot, RSP = top of the slot's stack
loop:
	MOVL $SYS_rt_sigprocmask, AX
	MOVL $SIG_SETMASK, DI
	LEAQ Slot_Idle(R15), SI
	XORL DX, DX
	MOVL $8, R10
	SYSCALL
wait:
	MOVL Slot_Req(R15), AX
	CMPL AX, Slot_Done(R15)
	JNE  taken
	MOVL AX, DX
	MOVL $SYS_futex, AX
	LEAQ Slot_Req(R15), DI
	MOVL $FUTEX_WAIT, SI
	XORL R10, R10
	SYSCALL
	JMP  wait

	MARK(6) // if a signal comes between here and the SYSCALL, the call has not begun
taken:
	MOVL $const_SlotRunning, Slot_State(R15)
	TESTL $const_SlotMask, Slot_Flags(R15)
	JEQ  load
	MOVL $SYS_rt_sigprocmask, AX
	MOVL $SIG_SETMASK, DI
	LEAQ Slot_Mask(R15), SI
	XORL DX, DX
	MOVL $8, R10
	SYSCALL
load:
	MOVQ (Slot_Args+0)(R15), DI
	MOVQ (Slot_Args+8)(R15), SI
	MOVQ (Slot_Args+16)(R15), DX
	MOVQ (Slot_Args+24)(R15), R10
	MOVQ (Slot_Args+32)(R15), R8
	MOVQ (Slot_Args+40)(R15), R9
	XORL CX, CX // SYSCALL sets RCX, so RCX = 0 tells the recorder that the call has not begun
	MOVQ Slot_Nr(R15), AX
	TESTL $const_SlotClone, Slot_Flags(R15)
	JNE  clone
	MARK(7)
	SYSCALL
	MARK(8)
	MOVQ AX, Slot_Ret(R15)
made:
	TESTL $const_SlotMask, Slot_Flags(R15)
	JEQ  publish
	MOVL $SYS_rt_sigprocmask, AX
	MOVL $SIG_SETMASK, DI
	LEAQ Slot_Idle(R15), SI
	XORL DX, DX
	MOVL $8, R10
	SYSCALL
publish:
	MOVL $const_SlotDone, Slot_State(R15)
	MOVL Slot_Req(R15), AX
	XCHGL AX, Slot_Done(R15)
	MOVQ Slot_Header(R15), DI
	LOCK
	INCL Header_Doorbell(DI)
	ADDQ $Header_Doorbell, DI
	MOVL $SYS_futex, AX
	MOVL $FUTEX_WAKE, SI
	MOVL $1, DX
	SYSCALL
	JMP  wait

	// The call is clone, made with all signals blocked. The child has its own stack, but inherits
	// its parent's slot in R15. It takes its own slot from R12.
	MARK(16)
clone:
	MOVQ Slot_Child(R15), R12
	SYSCALL
	TESTQ AX, AX
	JEQ  child
	MOVQ AX, Slot_Ret(R15)
	MARK(17)
	JMP  made
child:
	MOVQ R12, R15
	JMP  loop

	// The recorder is the handler of every signal that is forwarded to the guest.
	// DI = signal, SI = siginfo, DX = ucontext.
	MARK(9)
	CMPL DI, $SIGTRAP
	JNE  slot
	CMPL 8(SI), $SI_KERNEL
	JEQ  orphan                 // trap of an injected call whose agent has died: R15 is not a slot
slot:
	MOVQ 96(DX), R15            // R15 of the interrupted code, which is always the stub: the slot
	MOVQ Slot_Header(R15), R14
	MOVQ 168(DX), AX            // RIP of the interrupted code
	CMPQ AX, Header_Taken(R14)
	JCS  record
	CMPQ AX, Header_CallSys(R14)
	JHI  after
	MOVQ $-513, CX              // ERESTARTNOINTR: not begun, always restarted
	CMPQ AX, Header_CallSys(R14)
	JNE  cut
	MOVQ 152(DX), BX
	TESTQ BX, BX
	JEQ  cut
	MOVQ $-512, CX              // ERESTARTSYS: begun, and the kernel would restart it
cut:
	MOVQ CX, 144(DX)
	MOVQ Header_CallEnd(R14), AX
	MOVQ AX, 168(DX)
	MOVL $const_CutBefore, Slot_Cut(R15)
	JMP  record
after:
	CMPQ AX, Header_CallEnd(R14)
	JNE  record
	CMPQ 144(DX), $-4
	JNE  record
	MOVL $const_CutAfter, Slot_Cut(R15)
record:
	MOVQ SI, R13
	MOVL $1, R12
	LOCK
	XADDL R12, Header_RingHead(R14) // R12 = ticket
full:
	MOVL Header_RingTail(R14), DX
	MOVL R12, BX
	SUBL DX, BX
	CMPL BX, $const_RingEntries
	JCS  room
	MOVL $SYS_futex, AX         // the ring is full: wait until the agent has read an entry
	LEAQ Header_RingTail(R14), DI
	MOVL $FUTEX_WAIT, SI
	XORL R10, R10
	SYSCALL
	JMP  full
room:
	MOVL R12, BX
	ANDL $(const_RingEntries-1), BX
	IMULQ $const_EntrySize, BX
	LEAQ (const_RingOff-const_HeaderOff)(R14), DI
	ADDQ BX, DI
	MOVQ DI, BX
	MOVL Slot_TID(R15), AX
	MOVL AX, Entry_TID(BX)
	ADDQ $Entry_Info, DI
	MOVQ R13, SI
	MOVL $16, CX
	CLD
	REP; MOVSQ
	INCL R12
	XCHGL R12, Entry_Seq(BX)
	LOCK
	INCL Header_Doorbell(R14)
	LEAQ Header_Doorbell(R14), DI
	MOVL $SYS_futex, AX
	MOVL $FUTEX_WAKE, SI
	MOVL $1, DX
	SYSCALL
	RET

	MARK(10) // sa_restorer of the signal handlers
	MOVL $SYS_rt_sigreturn, AX
	SYSCALL
	BYTE $0xCC

	MARK(11) // the keeper: R15 = Keeper
keeper:
	MOVL $SYS_clock_gettime, AX
	MOVL $7, DI // CLOCK_BOOTTIME
	LEAQ Keeper_Now(R15), SI
	SYSCALL
	MOVQ (Keeper_Now+0)(R15), R14
	MOVQ $1000000000, CX
	IMULQ CX, R14
	ADDQ (Keeper_Now+8)(R15), R14
	CMPQ R14, Keeper_Deadline(R15)
	JCC  expired
	XORL BX, BX
lease: // kill each member whose lease has ended
	CMPL BX, Keeper_Count(R15)
	JCC  reap
	MOVL BX, R13
	SHLQ $const_MemberShift, R13
	LEAQ (const_MembersOff-const_KeeperOff)(R15)(R13*1), R13
	INCL BX
	CMPL Member_Ended(R13), $0
	JNE  lease
	MOVL Member_PID(R13), DI
	TESTL DI, DI
	JEQ  lease
	CMPQ R14, Member_Deadline(R13)
	JCS  lease
	MOVL $SYS_kill, AX
	MOVL $SIGKILL, SI
	SYSCALL
	JMP  lease
reap:
	MOVL $SYS_wait4, AX
	MOVQ $-1, DI
	LEAQ Keeper_Status(R15), SI
	MOVL $0x40000001, DX // WNOHANG | __WALL
	XORL R10, R10
	SYSCALL
	TESTQ AX, AX
	JLE  asked
	XORL BX, BX
which:
	CMPL BX, Keeper_Count(R15)
	JCC  reap
	MOVL BX, R13
	SHLQ $const_MemberShift, R13
	LEAQ (const_MembersOff-const_KeeperOff)(R15)(R13*1), R13
	INCL BX
	CMPL Member_Ended(R13), $0
	JNE  which
	CMPL AX, Member_PID(R13)
	JNE  which
	MOVL Keeper_Status(R15), AX
	MOVL AX, Member_Status(R13)
	MOVL $1, AX
	XCHGL AX, Member_Ended(R13)
	LOCK
	INCL Keeper_Doorbell(R15)
	MOVL $SYS_futex, AX
	LEAQ Keeper_Doorbell(R15), DI
	MOVL $FUTEX_WAKE, SI
	MOVL $0x7fffffff, DX
	SYSCALL
	JMP  reap
asked:
	MOVL Keeper_Ask(R15), R12
	CMPL R12, Keeper_Answer(R15)
	JEQ  sleep
	MOVL $SYS_pwrite64, AX
	MOVL Keeper_LastPID(R15), DI
	LEAQ Keeper_Text(R15), SI
	MOVL Keeper_TextLen(R15), DX
	XORL R10, R10
	SYSCALL
	MOVQ AX, Keeper_Asked(R15)
	XCHGL R12, Keeper_Answer(R15)
	LOCK
	INCL Keeper_Doorbell(R15)
	MOVL $SYS_futex, AX
	LEAQ Keeper_Doorbell(R15), DI
	MOVL $FUTEX_WAKE, SI
	MOVL $0x7fffffff, DX
	SYSCALL
	JMP  keeper
sleep:
	MOVL $SYS_rt_sigtimedwait, AX
	LEAQ Keeper_Set(R15), DI
	XORL SI, SI
	LEAQ Keeper_Timeout(R15), DX
	MOVL $8, R10
	SYSCALL
	JMP  keeper
expired:
	MOVL $SYS_exit_group, AX
	MOVL $99, DI
	SYSCALL
	BYTE $0xCC

	// The guest's clocks. The functions of its vDSO jump here, with the address of the entry in
	// RAX. The region begins at a multiple of 1 MiB, so this address is enough to find the header.
	// The monotonic clock has the same value as at home. Realtime is that clock plus the offset in
	// Header.Clock. CLOCK_REALTIME_COARSE and time() are computed from CLOCK_MONOTONIC_COARSE, so
	// they lag behind the precise clocks, as at home.
	// After the first two instructions, R8 and R10 have the arguments, and the code pushes nothing.
	// So thaw.Rewind can set a thread back to the start of the vDSO's function. It does so if the
	// thread is stopped here, or if its signal frame returns here.
	MARK(12) // clock_gettime: DI = clock, SI = timespec
	MOVQ DI, R8
	MOVQ SI, R10
	CMPL DI, $0  // CLOCK_REALTIME
	JEQ  real
	CMPL DI, $5  // CLOCK_REALTIME_COARSE
	JEQ  real
	MOVL $SYS_clock_gettime, AX
	SYSCALL
	RET
real:
	MOVQ AX, R9
	ANDQ $~0xFFFFF, R9
	LEAL 1(DI), DI            // CLOCK_MONOTONIC or CLOCK_MONOTONIC_COARSE
	MOVL $SYS_clock_gettime, AX
	SYSCALL
	TESTQ AX, AX
	JNE  realend
	MOVQ 0(SI), AX
	MOVQ $1000000000, CX
	IMULQ CX, AX
	ADDQ 8(SI), AX
	REALTIME(clockagain, clocklate, clocknear)
	MOVQ $1000000000, CX
	XORL DX, DX
	DIVQ CX
	MOVQ AX, 0(SI)
	MOVQ DX, 8(SI)
	XORL AX, AX
realend:
	RET

	MARK(14) // gettimeofday: DI = timeval or 0, SI = timezone or 0
	MOVQ DI, R8
	MOVQ SI, R10
	MOVQ AX, R9
	ANDQ $~0xFFFFF, R9
	TESTQ SI, SI
	JEQ  nozone
	MOVQ $0, 0(SI)
nozone:
	TESTQ DI, DI
	JEQ  dayend
	MOVQ DI, SI
	MOVL $1, DI
	MOVL $SYS_clock_gettime, AX
	SYSCALL
	TESTQ AX, AX
	JNE  dayret
	MOVQ 0(SI), AX
	MOVQ $1000000000, CX
	IMULQ CX, AX
	ADDQ 8(SI), AX
	REALTIME(dayagain, daylate, daynear)
	MOVQ $1000000000, CX
	XORL DX, DX
	DIVQ CX
	MOVQ AX, 0(SI)
	MOVQ DX, AX
	XORL DX, DX
	MOVL $1000, CX
	DIVQ CX
	MOVQ AX, 8(SI)
dayend:
	XORL AX, AX
dayret:
	RET

	MARK(15) // time: DI = address for the result, or 0
	MOVQ DI, R8
	MOVQ SI, R10
	MOVQ AX, R9
	ANDQ $~0xFFFFF, R9
	LEAQ -24(SP), SI // in the red zone of the program's stack
	MOVL $6, DI  // CLOCK_MONOTONIC_COARSE
	MOVL $SYS_clock_gettime, AX
	SYSCALL
	TESTQ AX, AX
	JNE  timeret
	MOVQ 0(SI), AX
	MOVQ $1000000000, CX
	IMULQ CX, AX
	ADDQ 8(SI), AX
	REALTIME(timeagain, timelate, timenear)
	MOVQ $1000000000, CX
	XORL DX, DX
	DIVQ CX
	TESTQ R8, R8
	JEQ  timeret
	MOVQ AX, 0(R8)
timeret:
	RET

	// The handler of a fault that would dump core at home. FaultCall makes the agent send the guest
	// home. thaw.Refault sets the thread back to the faulting instruction, so it faults again at
	// home.
	MARK(18)
fault:
	MOVL $const_FaultCall, AX
	SYSCALL
	JMP  fault

	// The handler of SIGSEGV on another kind of processor: SI = siginfo, DX = ucontext. It blocks all signals, and
	// leaves by rt_sigreturn with a changed copy of the context. So no frame ever points into it. For
	// thaw.Refault, its own frame stays unchanged, and BX has its address.
	MARK(19)
	MOVQ SP, BX
	BYTE $0x4C; BYTE $0x8D; BYTE $0x0D; LONG $0 // LEAQ 0(RIP), R9
	ANDQ $~0xFFFFF, R9
	MOVQ SI, R8
	LEAQ -UC_SIZE(BX), R10
	MOVQ UC_STACK(DX), AX
	CMPQ BX, AX
	JCS  context
	CMPQ R10, AX
	JCS  fault // the alternate stack is full
context:
	MOVQ R10, DI
	MOVQ DX, SI
	MOVL $(UC_SIZE/8), CX
	REP; MOVSQ
	CMPL 8(R8), $SI_KERNEL
	JNE  own
	CMPL UC_RAX(DX), $0 // Java uses leaf 0 of CPUID as a fence
	JNE  fault
	MOVQ UC_RIP(DX), AX
	MOVQ AX, CX
	SHRQ $47, CX
	JNE  fault
	CMPB 0(AX), $0x0F
	JNE  fault
	CMPB 1(AX), $0xA2
	JNE  fault
	ADDQ $2, UC_RIP(R10)
	ANSWER(0, UC_RAX)
	ANSWER(4, UC_RBX)
	ANSWER(8, UC_RCX)
	ANSWER(12, UC_RDX)
	JMP  leave
own: // enter the program's handler as the kernel would
	LEAQ (const_HeaderOff+Header_FaultActions+3*32)(R9), R9
	MOVQ 0(R9), AX
	CMPQ AX, $1 // SIG_DFL or SIG_IGN
	JLS  fault
	CMPL 8(R9), $0 // SA_RESETHAND
	JLT  fault
	MOVQ AX, UC_RIP(R10)
	MOVQ BX, UC_RSP(R10)
	MOVQ $SIGSEGV, UC_RDI(R10)
	MOVQ R8, UC_RSI(R10)
	MOVQ DX, UC_RDX(R10)
	MOVQ $0, UC_RAX(R10)
	ANDQ $~0x10500, UC_FLAGS(R10) // RF, DF and TF
	MOVQ $0, UC_FPSTATE(R10)
	MOVL $3, UC_STACK_FLAGS(R10) // invalid, so the alternate stack stays as it is
	MOVQ 24(R9), AX
	ANDQ $~((1<<(SIGILL-1))|(1<<(SIGSEGV-1))), AX
	ORQ  AX, UC_MASK(R10)
leave:
	MFENCE
	BYTE $0x4C; BYTE $0x89; BYTE $0xD4 // MOVQ R10, SP
	MOVL $SYS_rt_sigreturn, AX
	SYSCALL
	BYTE $0xCC

	MARK(13)
	RET
