#include "go_asm.h"
#include "textflag.h"

// MARK(n) is an eight-byte NOP that contains n. loadCounts finds the parts of the code by these
// marks.
#define MARK(n) BYTE $0x0F; BYTE $0x1F; BYTE $0x84; BYTE $0x00; LONG $(0x4D430000+n)

#define ESRCH -3 // negative, as a system call returns it
#define SYS_read 0
#define SYS_lseek 8
#define SYS_pread64 17
#define SYS_getpid 39
#define SYS_wait4 61
#define SYS_kill 62
#define SYS_getrusage 98
#define SYS_times 100
#define SYS_gettid 186
#define SYS_clock_gettime 228
#define SYS_newfstatat 262
#define AT_EMPTY_PATH 0x1000

// Offsets in struct stat, and its size.
#define ST_DEV 0
#define ST_INO 8
#define ST_MODE 24
#define ST_END 144

// Limits for the length of a line of /proc/PID/stat, and for the digits that four sums add to it.
#define LINE_LEAST 100
#define LINE_MOST 1200
#define LINE_GROWTH 52

// The frame of the code for /proc/self/stat. It begins with a struct stat, whose room is later used for
// the nanoseconds to add to utime, stime, cutime and cstime.
#define S_NANOS 0
#define S_TABLE 32 // countChildren.End
#define S_RUN 40 // countPage.Process.Run before the read
#define S_CLOCK 48 // the first two bytes of the vDSO's clock_gettime before the read
#define S_THREAD ST_END // the TID whose stat is read, or 0 for the process
#define S_LOCALS (ST_END+8)
#define S_RESULT (S_LOCALS+0)
#define S_NR (S_LOCALS+8)
#define S_COUNT (S_LOCALS+16)
#define S_BUFFER (S_LOCALS+24)
#define S_FD (S_LOCALS+32)

// PAGE sets BX to the address of the page that contains this code: LEAQ 0(RIP), BX, rounded down.
#define PAGE BYTE $0x48; BYTE $0x8D; BYTE $0x1D; LONG $0; ANDQ $~0xFFF, BX

// GUEST jumps to a label if this process is a guest. In a guest, the first instruction of the
// vDSO's clock_gettime is MOVABS.
#define GUEST(page, there) \
	MOVQ countPage_Clock(page), R9; \
	MOVWLZX (R9), AX; \
	CMPL AX, $0xB848; \
	JEQ there

// ADDTIME adds the microseconds at n(R8) to the struct timeval at t(SI).
#define ADDTIME(n, t) \
	MOVQ t(SI), AX; \
	IMULQ $1000000, AX; \
	ADDQ (t+8)(SI), AX; \
	ADDQ n(R8), AX; \
	XORL DX, DX; \
	MOVL $1000000, CX; \
	DIVQ CX; \
	MOVQ AX, t(SI); \
	MOVQ DX, (t+8)(SI)

#define ADDWORD(n, t, p) \
	MOVQ n(R8), CX; \
	ADDQ CX, t(p)

// THREAD expects the address of the counts in a guest's region in R8. It sets R8 to the entry of
// the calling thread, and R9 to its TID.
#define THREAD \
	MOVL $SYS_gettid, AX; \
	SYSCALL; \
	MOVL AX, R9; \
	ANDL $const_awayThreads-1, AX; \
	SHLQ $const_countShift, AX; \
	LEAQ const_awayThreadsOff(R8)(AX*1), R8

// func countsAddr() unsafe.Pointer
TEXT ·countsAddr(SB), NOSPLIT, $0-8
	LEAQ ·counts(SB), AX
	MOVQ AX, ret+0(FP)
	RET

// ADDUSAGE adds the counts at R8 to the struct rusage at SI.
#define ADDUSAGE(faults) \
	ADDTIME(countEntry_UserMicros, 0); \
	ADDTIME(countEntry_SysMicros, 16); \
	MOVQ countEntry_MaxRSS(R8), AX; \
	CMPQ AX, 32(SI); \
	JLE  faults; \
	MOVQ AX, 32(SI); \
faults: \
	ADDWORD(countEntry_MinFlt, 64, SI); \
	ADDWORD(countEntry_MajFlt, 72, SI)

// REAPED falls through if the child with the PID in DI has been reaped. It jumps to the label still
// if the child runs or is a zombie. It changes AX and SI.
#define REAPED(still) \
	XORL SI, SI; \
	MOVL $SYS_kill, AX; \
	SYSCALL; \
	CMPL AX, $ESRCH; \
	JNE  still

// FINDTHREAD sets R9 to the entry of thread tid in the page at BX, or jumps to the label none. It defines the
// label loop.
#define FINDTHREAD(tid, loop, none) \
	LEAQ (const_countThreadsOff-countEntry__size)(BX), R9; \
loop: \
	ADDQ $countEntry__size, R9; \
	CMPL countEntry_ID(R9), $0; \
	JEQ  none; \
	CMPL tid, countEntry_ID(R9); \
	JNE  loop

// ADDNANOS adds user and system time of the entry at R9 to two words at offset t of S_NANOS.
#define ADDNANOS(t) \
	MOVQ countEntry_User(R9), AX; \
	ADDQ AX, (S_NANOS+t)(SP); \
	MOVQ countEntry_Sys(R9), AX; \
	ADDQ AX, (S_NANOS+t+8)(SP)

// counts is the code of a page of counts. Like a system call, it changes no registers but RAX, RCX
// and R11. countPage.Again lists pairs of marks. Before a move, a thread that is stopped between
// such a pair is restarted at the first mark. This is safe because its arguments are on the stack,
// and each pass computes the whole result.
//
// At home, R8 points to the entry whose counts are added, and R9 to the entry of a child. Either
// may be 0. A guest has its entries in the region. The agent fills in an entry when it answers the
// corresponding system call. In a guest, R9 is the ID that marks the entry as valid. If the entry
// is valid, the code asks the host's kernel and adds the counts.
TEXT ·counts(SB), NOSPLIT|NOFRAME, $0
	MARK(1) // getrusage: DI = who, SI = struct rusage
	PUSHQ BX
	PUSHQ DX
	PUSHQ R8
	PUSHQ R9
	PUSHQ DI // 16(SP)
	PUSHQ SI // 8(SP)
	PUSHQ AX // 0(SP), saved value of countChildren.End
	MARK(2)
againusage:
	MOVQ 16(SP), DI
	MOVQ 8(SP), SI
	PAGE
	XORL R8, R8
	XORL DX, DX
	GUEST(BX, awayusage)
	XORL R9, R9
	MOVL $SYS_getpid, AX
	SYSCALL
	CMPL AX, countPage_PID(BX)
	JNE  askusage // a child forked at home has a copy of its parent's page
	LEAQ countPage_Process(BX), R8
	TESTL DI, DI
	JEQ  askusage
	CMPL DI, $-1
	JEQ  childrenusage
	MOVL $SYS_gettid, AX
	SYSCALL
	LEAQ const_countThreadsOff(BX), R8
thread:
	MOVL countEntry_ID(R8), CX
	CMPL CX, AX
	JEQ  askusage
	ADDQ $countEntry__size, R8
	TESTL CX, CX
	JNE  thread
	XORL R8, R8
	JMP  askusage
childrenusage:
	XORL R8, R8
	LEAQ const_countChildrenOff(BX), R9
	MOVL countChildren_End(R9), AX
	MOVQ AX, 0(SP)
	JMP  askusage
awayusage:
	XORL R9, R9
	CMPL DI, $1
	JHI  askusage
	MOVQ countPage_Away(BX), R8
	TESTQ R8, R8
	JEQ  askusage
	MOVL $1, R9
	TESTL DI, DI
	JEQ  processusage
	THREAD
processusage:
	CMPL R9, countEntry_ID(R8)
	JNE  agentusage
	CMPL countEntry_Fresh(R8), $0
	JNE  hostusage
agentusage:
	MOVL $SYS_getrusage, AX
	SYSCALL
	TESTQ AX, AX
	JNE  doneusage
	CMPL R9, countEntry_ID(R8)
	JNE  doneusage
hostusage:
	MOVQ $const_countMark, DX
	XORL R9, R9
askusage:
	MOVL $SYS_getrusage, AX
	SYSCALL
	TESTQ AX, AX
	JNE  doneusage
	TESTQ R8, R8
	JEQ  nextusage
addusage:
	ADDUSAGE(faults)
nextusage:
	XORL AX, AX
	TESTQ R9, R9
	JEQ  doneusage
	ADDQ $countEntry__size, R9
	MOVQ R9, R8
	MOVL countEntry_ID(R9), DI
	CMPL DI, $1
	JCS  lastusage
	JEQ  childusage
	REAPED(nextusage)
childusage:
	MOVQ 8(SP), SI
	JMP  addusage
lastusage:
	MOVL (const_countChildrenOff+countChildren_Begin)(BX), AX
	CMPL AX, 0(SP)
	JNE  againusage // the agent changed the table while this code read it
	XORL AX, AX
doneusage:
	MARK(3)
	POPQ CX
	POPQ SI
	POPQ DI
	POPQ R9
	POPQ R8
	POPQ DX
	POPQ BX
	RET

	MARK(4) // times: DI = struct tms or 0
	PUSHQ BX
	PUSHQ SI
	PUSHQ R8
	PUSHQ R9
	PUSHQ DI // 16(SP)
	PUSHQ AX // 8(SP), saved value of countChildren.End
	PUSHQ AX // 0(SP), the result
	MARK(5)
againtimes:
	MOVQ 16(SP), DI
	PAGE
	XORL R8, R8
	XORL SI, SI
	XORL R9, R9
	TESTQ DI, DI
	JEQ  asktimes
	GUEST(BX, awaytimes)
	XORL R9, R9
	MOVL $SYS_getpid, AX
	SYSCALL
	CMPL AX, countPage_PID(BX)
	JNE  asktimes
	LEAQ countPage_Process(BX), R8
	LEAQ const_countChildrenOff(BX), R9
	MOVL countChildren_End(R9), AX
	MOVQ AX, 8(SP)
	JMP  asktimes
awaytimes:
	XORL R9, R9
	MOVQ countPage_Away(BX), R8
	TESTQ R8, R8
	JEQ  asktimes
	CMPL countEntry_TimesID(R8), $1
	JNE  agenttimes
	CMPL countEntry_TimesFresh(R8), $0
	JNE  hosttimes
agenttimes:
	MOVL $SYS_times, AX
	SYSCALL
	CMPQ AX, $-4095
	JCC  donetimes
	CMPL countEntry_TimesID(R8), $1
	JNE  donetimes
hosttimes:
	MOVQ $const_countMark, SI
asktimes:
	MOVL $SYS_times, AX
	SYSCALL
	TESTQ R8, R8
	JEQ  donetimes
	CMPQ AX, $-4095
	JCC  donetimes
	ADDWORD(countEntry_Ticks+0, 0, DI)
	ADDWORD(countEntry_Ticks+8, 8, DI)
	ADDWORD(countEntry_Ticks+16, 16, DI)
	ADDWORD(countEntry_Ticks+24, 24, DI)
	TESTQ R9, R9
	JEQ  donetimes
	MOVQ AX, 0(SP)
nexttimes:
	ADDQ $countEntry__size, R9
	MOVQ R9, R8
	MOVL countEntry_ID(R9), DI
	CMPL DI, $1
	JCS  lasttimes
	JEQ  childtimes
	REAPED(nexttimes)
childtimes:
	MOVQ 16(SP), DI
	ADDWORD(countEntry_Ticks+16, 16, DI)
	ADDWORD(countEntry_Ticks+24, 24, DI)
	JMP  nexttimes
lasttimes:
	MOVL (const_countChildrenOff+countChildren_Begin)(BX), AX
	CMPL AX, 8(SP)
	JNE  againtimes
	MOVQ 0(SP), AX
donetimes:
	MARK(6)
	POPQ CX
	POPQ CX
	POPQ DI
	POPQ R9
	POPQ R8
	POPQ SI
	POPQ BX
	RET

	// This part runs after wait4: AX = its result, R10 = struct rusage or 0. It is never restarted,
	// because the child no longer exists.
	MARK(7)
afterwait:
	TESTQ R10, R10
	JEQ  waited
	CMPL AX, $0
	JLE  waited
	PUSHQ AX
	PUSHQ BX
	PUSHQ DX
	PUSHQ SI
	PUSHQ R8
	PUSHQ R9
	PAGE
	GUEST(BX, counted) // for a guest, home's agent has already added these counts
	MOVL $SYS_getpid, AX
	SYSCALL
	CMPL AX, countPage_PID(BX)
	JNE  counted
	MOVL 40(SP), AX
	LEAQ const_countChildrenOff(BX), R8
find:
	ADDQ $countEntry__size, R8
	MOVL countEntry_ID(R8), CX
	TESTL CX, CX
	JEQ  counted
	CMPL CX, AX
	JNE  find
	MOVQ R10, SI
	ADDUSAGE(waitfaults)
counted:
	POPQ R9
	POPQ R8
	POPQ SI
	POPQ DX
	POPQ BX
	POPQ AX
waited:
	RET

	// This part is clock_gettime, to which the vDSO of a guest jumps: DI = clock, SI = struct
	// timespec. It is called as a function, so it may change other registers.
	MARK(8)
	BYTE $0x4C; BYTE $0x8D; BYTE $0x1D; LONG $0 // LEAQ 0(RIP), R11
	ANDQ $~0xFFF, R11
	GUEST(R11, awayclock)
	JMP  R9 // at home: the vDSO's clock_gettime
awayclock:
	MOVQ countPage_Away(R11), R8
	MOVL $1, R9
	CMPL DI, $2 // CLOCK_PROCESS_CPUTIME_ID
	JEQ  cpuclock
	CMPL DI, $3 // CLOCK_THREAD_CPUTIME_ID
	JEQ  threadclock
	MOVQ countPage_Region(R11), AX
	JMP  AX
threadclock:
	THREAD
cpuclock:
	CMPL R9, countEntry_ClockID(R8)
	JNE  agentclock
	CMPL countEntry_ClockFresh(R8), $0
	JNE  hostclock
agentclock:
	XORL DX, DX
	MOVL $SYS_clock_gettime, AX
	SYSCALL
	TESTQ AX, AX
	JNE  doneclock
	CMPL R9, countEntry_ClockID(R8)
	JNE  doneclock
hostclock:
	MOVQ $const_countMark, DX
	MOVL $SYS_clock_gettime, AX
	SYSCALL
	TESTQ AX, AX
	JNE  doneclock
	MOVQ countEntry_Run(R8), AX
	ADDQ 8(SI), AX
	XORL DX, DX
	MOVL $1000000000, CX
	DIVQ CX
	ADDQ AX, 0(SI)
	MOVQ DX, 8(SI)
	XORL AX, AX
doneclock:
	RET
	MARK(9)

	// This part runs at libc.BeforeCancellable, with one more return address on the stack. libc does not
	// keep the arguments of a read. So the buffer goes into the unused word, and count and descriptor
	// into the upper six bytes of the number that libc no longer needs.
	MARK(10)
	CMPQ 16(SP), $SYS_read
	JEQ  note
	CMPQ 16(SP), $SYS_pread64
	JNE  noted
	TESTQ CX, CX // the offset
	JNE  noted
note:
	MOVL $0xFFFF, AX
	CMPQ DX, AX
	CMOVQCS DX, AX
	MOVQ SI, 24(SP)
	MOVW AX, 50(SP)
	MOVL DI, 52(SP)
noted:
	RET

	// This part runs at libc.AfterCancellable. Its function is about to return, so it may change the
	// registers for arguments.
	MARK(11)
	CMPL 24(SP), $SYS_wait4
	JEQ  afterwait
	MOVWLZX 26(SP), DX
	TESTL DX, DX
	JEQ  noted // it is no read, or has begun before libc was changed
	MOVQ CX, SI
	MOVL 28(SP), DI
	MOVWLZX 24(SP), CX
	JMP  afterread

	// These parts run after pread64 and read: AX = the result, DI, SI, DX and R10 = the arguments. If the
	// process has read the whole line of its own stat or that of a thread, they add the counts to it.
	MARK(12)
	TESTQ R10, R10
	JNE  noted
	MOVL $SYS_pread64, CX
	JMP  afterread
	MARK(13)
	MOVL $SYS_read, CX
afterread:
	LEAQ -LINE_LEAST(AX), R11
	CMPQ R11, $(LINE_MOST-LINE_LEAST)
	JHI  noted
	PUSHQ BX
	PUSHQ R8
	PUSHQ R9
	PUSHQ R10
	PUSHQ DI
	PUSHQ SI
	PUSHQ DX
	PUSHQ CX
	PUSHQ AX
	SUBQ $S_LOCALS, SP
	PAGE
	MOVL (const_countChildrenOff+countChildren_Entry+countEntry__size+countEntry_ID)(BX), CX
	ORQ  (const_countChildrenOff+countChildren_Entry+countEntry_Run)(BX), CX
	ORQ  (countPage_Process+countEntry_Run)(BX), CX
	JEQ  donestat // there is nothing to add

	// Other data costs no system call. The line begins with a number and " (", and ends with a newline.
	MOVBLZX -1(SI)(AX*1), CX
	CMPL CX, $'\n'
	JNE  donestat
	XORL R8, R8
number:
	MOVBLZX (SI), CX
	SUBL $'0', CX
	CMPL CX, $9
	JHI  name
	IMULL $10, R8
	ADDL CX, R8
	INCQ SI
	JMP  number
name:
	CMPL CX, $(' '-'0')
	JNE  donestat
	MOVBLZX 1(SI), CX
	CMPL CX, $'('
	JNE  donestat
	MOVL R8, S_THREAD(SP)
	CMPL R8, countPage_PID(BX)
	JEQ  ownnumber
	FINDTHREAD(R8, known, donestat)
ownnumber:
	MOVL $SYS_getpid, AX
	SYSCALL
	CMPL AX, countPage_PID(BX)
	JNE  donestat

	// A file with the device and mode of /proc/self/stat is that file, or the stat of a thread.
	LEAQ (countPage__size-1)(BX), SI // the empty string at the end of StatPath
	MOVQ SP, DX
	MOVL $AT_EMPTY_PATH, R10
	MOVL $SYS_newfstatat, AX
	SYSCALL
	TESTQ AX, AX
	JNE  donestat
	CMPL ST_MODE(SP), $0100444
	JNE  donestat
	MOVQ ST_DEV(SP), R8
	MOVQ ST_INO(SP), R9
	LEAQ countPage_StatPath(BX), SI
	XORL R10, R10
	MOVL $SYS_newfstatat, AX
	SYSCALL
	TESTQ AX, AX
	JNE  donestat
	CMPQ R8, ST_DEV(SP)
	JNE  donestat
	CMPQ R9, ST_INO(SP)
	JNE  againstat
	MOVL $0, S_THREAD(SP)

	// The agents complete the line for a guest, and the process may have moved since its read. So the code
	// reads again, until no move comes between the read and the look at the counts. A departure changes the
	// vDSO, and a homecoming Process.Run.
againstat:
	MOVQ (countPage_Process+countEntry_Run)(BX), AX
	MOVQ AX, S_RUN(SP)
	MOVQ countPage_Clock(BX), AX
	MOVWLZX (AX), AX
	MOVL AX, S_CLOCK(SP)
	MOVL (const_countChildrenOff+countChildren_End)(BX), AX
	MOVL AX, S_TABLE(SP)
	MOVQ S_FD(SP), DI
	CMPL S_NR(SP), $SYS_read
	JNE  askstat
	XORL SI, SI
	XORL DX, DX
	MOVL $SYS_lseek, AX
	SYSCALL
askstat:
	MOVQ S_BUFFER(SP), SI
	MOVQ S_COUNT(SP), DX
	MOVQ S_NR(SP), AX
	SYSCALL // R10, the offset of pread64, is still 0
	MOVQ AX, S_RESULT(SP)
	MOVQ R10, (S_NANOS+0)(SP)
	MOVQ R10, (S_NANOS+8)(SP)
	MOVQ R10, (S_NANOS+16)(SP)
	MOVQ R10, (S_NANOS+24)(SP)
	GUEST(BX, summed)
	MOVL S_THREAD(SP), R8
	TESTL R8, R8
	JEQ  processstat
	FINDTHREAD(R8, threadstat, summed)
	ADDNANOS(0)
	JMP  summed
processstat:
	LEAQ countPage_Process(BX), R9
	ADDNANOS(0)
	LEAQ const_countChildrenOff(BX), R9
nextstat:
	ADDQ $countEntry__size, R9
	MOVL countEntry_ID(R9), DI
	CMPL DI, $1
	JCS  laststat
	JEQ  childstat
	REAPED(nextstat)
childstat:
	ADDNANOS(16)
	JMP  nextstat
laststat:
	MOVL (const_countChildrenOff+countChildren_Begin)(BX), AX
	CMPL AX, S_TABLE(SP)
	JNE  againstat
summed:
	MOVQ countPage_Clock(BX), AX
	MOVWLZX (AX), AX
	CMPL AX, S_CLOCK(SP)
	JNE  againstat
	MOVQ (countPage_Process+countEntry_Run)(BX), AX
	CMPQ AX, S_RUN(SP)
	JNE  againstat

	// SI is the line and R8 its length. DI goes back to the end of the name, which is field 2.
	MOVQ S_BUFFER(SP), SI
	MOVQ S_RESULT(SP), R8
	LEAQ LINE_GROWTH(R8), AX
	CMPQ AX, S_COUNT(SP)
	JHI  donestat
	MOVQ R8, DI
bracket:
	DECQ DI
	JLE  donestat // also after an error
	CMPB (SI)(DI*1), $')'
	JNE  bracket
	MOVQ $(1-14), BX // the field that ends at DI, counted from utime
field:
	INCQ DI
	CMPQ DI, R8
	JGE  donestat
	CMPB (SI)(DI*1), $' '
	JNE  field
	INCQ BX
	JLT  field
	CMPL BX, $4
	JEQ  donestat
	MOVQ S_NANOS(SP)(BX*8), AX
	XORL DX, DX
	MOVL $10000000, CX // ns in a tick
	DIVQ CX

	// Add AX to the decimal number before DI. R9 is the last digit that is done.
	MOVQ DI, R9
digit:
	TESTQ AX, AX
	JEQ  field
	CMPB -1(SI)(R9*1), $' '
	JEQ  widen
	DECQ R9
	MOVBLZX (SI)(R9*1), CX
	LEAQ -'0'(AX)(CX*1), AX
putdigit:
	XORL DX, DX
	MOVL $10, CX
	DIVQ CX
	ADDL $'0', DX
	MOVB DX, (SI)(R9*1)
	JMP  digit
widen:
	MOVQ R8, CX
shift:
	MOVB -1(SI)(CX*1), DX
	MOVB DX, (SI)(CX*1)
	DECQ CX
	CMPQ CX, R9
	JHI  shift
	INCQ DI
	INCQ R8
	MOVQ R8, S_RESULT(SP)
	JMP  putdigit
donestat:
	ADDQ $S_LOCALS, SP
	POPQ AX
	POPQ CX
	POPQ DX
	POPQ SI
	POPQ DI
	POPQ R10
	POPQ R9
	POPQ R8
	POPQ BX
	RET
	MARK(14)
	RET
