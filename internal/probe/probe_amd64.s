#include "go_asm.h"
#include "textflag.h"

#define SYS_read 0
#define SYS_write 1
#define SYS_rt_sigaction 13
#define SYS_rt_sigreturn 15
#define SYS_exit_group 231
#define AT_SYSINFO_EHDR 33
#define CLOCK_MONOTONIC 1
#define SIGUSR1 10
#define PAGE 4096

// Fields of the request and of the answer.
#define OP (control_Ask+request_Op)(R15)
#define FIRST (control_Ask+request_First)(R15)
#define END (control_Ask+request_End)(R15)
#define COUNT (control_Ask+request_Count)(R15)
#define PAUSE (control_Ask+request_Pause)(R15)
#define UNTIL (control_Ask+request_Until)(R15)
#define SAMPLES (control_Tell+answer_Samples)(R15)
#define SUM (control_Tell+answer_Sum)(R15)
#define BAD (control_Tell+answer_Bad)(R15)
#define RESULT (control_Tell+answer_Result)(R15)

// NOW sets AX to the monotonic clock in nanoseconds, using the vDSO. Only BX, BP, SP and R12 to R15
// keep their values.
#define NOW \
	MOVL $CLOCK_MONOTONIC, DI \
	LEAQ control_Seconds(R15), SI \
	MOVQ control_Clock(R15), AX \
	CALL AX \
	MOVQ control_Seconds(R15), AX \
	IMULQ $1000000000, AX \
	ADDQ control_Nanoseconds(R15), AX

// func codeAddr() unsafe.Pointer
TEXT ·codeAddr(SB), NOSPLIT, $0-8
	LEAQ ·code(SB), AX
	MOVQ AX, ret+0(FP)
	RET

// The program. Its first instruction runs on the initial stack from execve. R15 is the address of
// the control structure.
TEXT ·code(SB), NOSPLIT|NOFRAME, $0
	MOVQ $const_controlAddr, R15
	MOVQ 0(SP), AX // argc
	LEAQ 16(SP)(AX*8), SI
environment:
	MOVQ 0(SI), AX
	ADDQ $8, SI
	TESTQ AX, AX
	JNE  environment
auxiliary: // SI = the auxiliary vector, which has the address of the vDSO
	MOVQ 0(SI), AX
	MOVQ 8(SI), BX
	ADDQ $16, SI
	CMPQ AX, $AT_SYSINFO_EHDR
	JEQ  vdso
	TESTQ AX, AX
	JNE  auxiliary
	MOVL $const_exitNoVDSO, DI
	JMP  exit
vdso:
	ADDQ BX, control_Clock(R15)
	MOVL $SIGUSR1, DI
	LEAQ control_Handler(R15), SI
	XORL DX, DX
	MOVL $8, R10
	MOVL $SYS_rt_sigaction, AX
	SYSCALL

next: // read a request
	MOVQ $0, control_Stop(R15)
	XORL DI, DI
	LEAQ OP, SI
	MOVL $const_requestSize, DX
	MOVL $SYS_read, AX
	SYSCALL
	CMPQ AX, $const_requestSize
	JNE  quit
	MOVQ $0, SAMPLES
	MOVQ $0, SUM
	MOVQ $0, BAD
	MOVQ $0, RESULT
	LEAQ control__size(R15), R12 // address of the next sample
	MOVQ OP, AX
	CMPQ AX, $const_opFill
	JEQ  fill
	CMPQ AX, $const_opWatch
	JEQ  watch

	// Repeat the steps from First to End. R13 = repetitions left, R14 = current step, BP = start
	// time of the repetition.
	MOVQ COUNT, R13
repeat:
	NOW
	MOVQ AX, BP
	MOVQ PAUSE, BX
	TESTQ BX, BX
	JEQ  begin
	ADDQ AX, BX
compute:
	NOW
	MOVQ AX, BP
	CMPQ AX, BX
	JLT  compute
begin:
	MOVQ FIRST, R14
step:
	MOVQ step_Nr(R14), AX
	MOVQ (step_Args+0)(R14), DI
	MOVQ (step_Args+8)(R14), SI
	MOVQ (step_Args+16)(R14), DX
	MOVQ (step_Args+24)(R14), R10
	MOVQ (step_Args+32)(R14), R8
	MOVQ (step_Args+40)(R14), R9
	SYSCALL
	MOVQ step_Child(R14), BX
	TESTQ BX, BX
	JEQ  check
	TESTQ AX, AX
	JNE  check
	MOVQ BX, R14 // this is the child
	JMP  step
check:
	CMPQ AX, step_Low(R14)
	JLT  wrong
	CMPQ AX, step_High(R14)
	JGT  wrong
	MOVQ step_SumAt(R14), SI
	TESTQ SI, SI
	JEQ  vary
	MOVQ step_SumSize(R14), CX
	TESTQ CX, CX
	JNE  add
	MOVQ AX, CX
add:
	MOVQ SUM, DX
	MOVQ step_SumStride(R14), BX
word:
	CMPQ CX, $8
	JLT  added
	ROLQ $1, DX
	ADDQ 0(SI), DX
	ADDQ BX, SI
	SUBQ BX, CX
	JMP  word
added:
	MOVQ DX, SUM
vary:
	MOVQ step_Vary(R14), SI
	TESTQ SI, SI
	JEQ  follow
	MOVQ 0(SI), AX
	MOVQ AX, DX
	MOVQ step_Mask(R14), CX
	ADDQ step_Add(R14), DX
	ANDQ CX, DX
	NOTQ CX
	ANDQ CX, AX
	ORQ  DX, AX
	MOVQ AX, 0(SI)
follow:
	ADDQ $step__size, R14
	CMPQ R14, END
	JNE  step
	NOW
	SUBQ BP, AX
	MOVQ AX, 0(R12)
	ADDQ $8, R12
	INCQ SAMPLES
	DECQ R13
	JNE  repeat
	JMP  answer
wrong:
	MOVQ R14, BAD
	MOVQ AX, RESULT

answer: // write the answer and the samples, which end at R12
	LEAQ SAMPLES, SI
	MOVQ R12, DX
	SUBQ SI, DX
write:
	MOVL $1, DI
	MOVL $SYS_write, AX
	SYSCALL
	TESTQ AX, AX
	JLE  quit
	ADDQ AX, SI
	SUBQ AX, DX
	JNE  write
	JMP  next

quit:
	XORL DI, DI
exit:
	MOVL $SYS_exit_group, AX
	SYSCALL

fill: // fill the memory from First to End with random numbers (xorshift, Marsaglia 2003)
	MOVQ FIRST, DI
	MOVQ $88172645463325252, AX
random:
	CMPQ DI, END
	JAE  answer
	MOVQ AX, DX
	SHLQ $13, DX
	XORQ DX, AX
	MOVQ AX, DX
	SHRQ $7, DX
	XORQ DX, AX
	MOVQ AX, DX
	SHLQ $17, DX
	XORQ DX, AX
	MOVQ AX, 0(DI)
	ADDQ $8, DI
	JMP  random

watch: // BP = last clock value, R13 = time of the next page write, R14 = that page, Began = first clock value
	MOVQ FIRST, R14
	NOW
	MOVQ AX, BP
	MOVQ AX, R13
	MOVQ AX, control_Began(R15)
look:
	NOW
	MOVQ AX, BX
	SUBQ BP, BX
	MOVQ AX, BP
	CMPQ BX, PAUSE
	JLT  page
	CMPQ SAMPLES, $(const_maxSamples-2)
	JGT  page
	SUBQ control_Began(R15), AX
	SUBQ BX, AX
	MOVQ AX, 0(R12)
	MOVQ BX, 8(R12)
	ADDQ $16, R12
	ADDQ $2, SAMPLES
page:
	MOVQ COUNT, CX
	TESTQ CX, CX
	JEQ  until
	CMPQ BP, R13
	JLT  until
	ADDQ CX, R13
	INCB 0(R14)
	ADDQ $PAGE, R14
	CMPQ R14, END
	JCS  until
	MOVQ FIRST, R14
until:
	CMPQ control_Stop(R15), $0
	JNE  answer
	MOVQ BP, AX
	SUBQ control_Began(R15), AX
	CMPQ AX, UNTIL
	JLT  look
	MOVQ $const_tooLong, BAD
	JMP  answer

	LONG $0x50424F52; LONG $0x47495321 // handlerMark. The handler of SIGUSR1 ends a watch
	MOVQ $const_controlAddr, AX
	MOVQ $1, control_Stop(AX)
	ADDQ $8, SP // drop the return address: the handler calls rt_sigreturn itself
	MOVL $SYS_rt_sigreturn, AX
	SYSCALL
	LONG $0x50424F52; LONG $0x454E4421 // endMark
