package keeper

import (
	"encoding/binary"
	"slices"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/mem"
)

// Opener returns a program that gives a restarted job its namespaces, without a user namespace (decision 0049). It
// starts with CAP_SYS_ADMIN, and takes no input until it has dropped that.
//
// It creates a sibling with a time namespace for its children. With ownPIDs, that also gets a PID namespace and its
// /proc. Both write the result of clone to descriptor 0, in four bytes. The sibling then waits for a byte there, and
// executes descriptor 1. Any error ends the process, with the errno as its status.
func Opener(ownPIDs bool) []byte {
	const (
		data                  = uint64(LoadAddr + codeOff)
		header, zeros         = data, data + 8 // for capset
		root, slashProc, proc = data + 32, data + 34, data + 35
		emptyPath             = 0x1000
	)
	text := slices.Concat([]byte{0x22, 0x05, 0x08, 0x20}, make([]byte, 28), []byte("/\x00/proc\x00"))
	flags, mounts := uint64(syscall.CLONE_PARENT|abi.SIGCHLD), []byte(nil)
	if ownPIDs {
		flags |= syscall.CLONE_NEWPID | syscall.CLONE_NEWNS
		mounts = slices.Concat(call(abi.SysMount, 0, root, 0, syscall.MS_REC|syscall.MS_SLAVE),
			call(abi.SysMount, proc, slashProc, proc, syscall.MS_NOSUID|syscall.MS_NODEV|syscall.MS_NOEXEC))
	}
	return program(slices.Concat(text,
		call(abi.SysPrctl, abi.PrSetNoNewPrivs, 1),
		call(abi.SysClone, flags),
		[]byte{0x48, 0x89, 0x04, 0x24}, // mov [rsp], rax
		inSibling(mounts, call(abi.SysUnshare, abi.CloneNewTime)),
		call(syscall.SYS_CAPSET, header, zeros),
		call(syscall.SYS_WRITE, 0, stack, 4),
		inSibling(
			call(syscall.SYS_READ, 0, stack, 1),
			[]byte{0x75, 4, 0xb0, 60, 0x0f, 0x05}, // jnz over; exit, because mosixctl has ended
			call(syscall.SYS_FCNTL, 0, syscall.F_SETFD, syscall.FD_CLOEXEC),
			[]byte{0x58}, // pop rax; argv follows
			call(abi.SysExecveat, 1, zeros, stack, 0, emptyPath)),
		call(abi.SysExit, 0)), mem.Addr(len(text)))
}

// stack stands for the stack pointer among the arguments of call.
const stack = ^uint64(0)

// call returns the code for a system call with up to five arguments. The others are 0. The flags show its result.
func call(nr uint64, args ...uint64) (code []byte) {
	values := [6]uint64{nr}
	copy(values[1:], args)
	for i, register := range []byte{0, 7, 6, 2, 10, 8} { // rax, rdi, rsi, rdx, r10, r8
		if rex := 0x48 | register>>3; values[i] == stack {
			code = append(code, rex, 0x89, 0xe0|register&7) // mov register, rsp
		} else {
			code = binary.LittleEndian.AppendUint64(append(code, rex, 0xb8|register&7), values[i]) // mov register, value
		}
	}
	return append(code, 0x0f, 0x05, // syscall
		0x85, 0xc0, 0x79, 12, // test eax, eax; jns over
		0xf7, 0xd8, 0x97, 0xb8, 60, 0, 0, 0, 0x0f, 0x05, 0x0f, 0x0b) // neg eax; xchg edi, eax; exit; ud2
}

// inSibling returns code that runs the steps if the top of the stack is 0.
func inSibling(steps ...[]byte) []byte {
	code := slices.Concat(steps...)
	skip := []byte{0x83, 0x3c, 0x24, 0, 0x0f, 0x85} // cmp dword [rsp], 0; jne over
	return append(binary.LittleEndian.AppendUint32(skip, uint32(len(code))), code...)
}
