package keeper

import (
	"os"
	"slices"

	"mosix/internal/mem"
	"mosix/internal/stub"
)

// Exe is the target of /proc/PID/exe for a keeper, and for the parent of a restarted job.
const (
	Exe         = "/memfd:" + programName + " (deleted)"
	programName = "mosix-keeper"
)

// reaper is code that waits for children, and ends when there are none. It writes each wait status of the
// child with the PID in R12 to the descriptor in R13.
var reaper = []byte{
	0xbf, 0xff, 0xff, 0xff, 0xff, // again: mov edi, -1
	0x48, 0x89, 0xe6, // mov rsi, rsp
	0xba, 2, 0, 0, 0, 0x45, 0x31, 0xd2, // mov edx, WUNTRACED; xor r10d, r10d
	0xb8, 61, 0, 0, 0, 0x0f, 0x05, // wait4
	0x83, 0xf8, 0xf6, 0x74, 22, // cmp eax, -ECHILD; je end
	0x44, 0x39, 0xe0, 0x75, 256 - 33, // cmp eax, r12d; jne again
	0x44, 0x89, 0xef, // mov edi, r13d
	0xba, 4, 0, 0, 0, // mov edx, 4
	0xb8, 1, 0, 0, 0, 0x0f, 0x05, // write
	0xeb, 256 - 50, // jmp again
	0x31, 0xff, 0xb8, 60, 0, 0, 0, 0x0f, 0x05, // end: exit(0)
}

// Parent returns the program of the parent of a restarted job. Like a keeper, it waits until its tracer
// changes its registers. It then reaps children, from the address reap on.
func Parent(c *stub.Code) (prog *os.File, reap mem.Addr, err error) {
	prog, err = executable(program(slices.Concat(c.Bytes, reaper), c.At.Entry))
	return prog, LoadAddr + codeOff + mem.Addr(len(c.Bytes)), err
}
