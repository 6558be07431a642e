package thaw

import (
	"bytes"

	"golang.org/x/arch/x86/x86asm"
)

// loadClockNumber begins the system call clock_gettime: mov $228, %eax.
var loadClockNumber = []byte{0xb8, 0xe4, 0, 0, 0}

// longestClockCall is the most bytes from loadClockNumber to the end of syscall. It leaves room to
// load both arguments.
const longestClockCall = 15

// findClockCall returns the offset and the code of the system call clock_gettime in a vDSO. The
// kernel's compiler may load the arguments between the call's number and the instruction syscall.
// The code is nil unless there is one such call, which a thread can repeat from its start.
func findClockCall(vdso []byte) (site int, code []byte) {
	if bytes.Count(vdso, loadClockNumber) != 1 {
		return 0, nil
	}
	site = bytes.Index(vdso, loadClockNumber)
	rest := vdso[site:min(len(vdso), site+longestClockCall)]
	for n := len(loadClockNumber); n < len(rest); {
		in, err := x86asm.Decode(rest[n:], 64)
		if err != nil {
			break
		}
		n += in.Len
		if in.Op == x86asm.SYSCALL {
			return site, rest[:n]
		}
		if !loadsArgument(in) {
			break
		}
	}
	return 0, nil
}

// loadsArgument reports whether in loads an argument of clock_gettime, and would load the same
// value again after the call, and at another address.
func loadsArgument(in x86asm.Inst) bool {
	if in.Op != x86asm.MOV {
		return false
	}
	switch in.Args[0] {
	case x86asm.EDI, x86asm.RDI, x86asm.RSI:
	default:
		return false
	}
	switch from := in.Args[1].(type) {
	case x86asm.Reg:
		return outlastsCall(from)
	case x86asm.Mem:
		return from.Index == 0 && (from.Base == x86asm.RBP || from.Base == x86asm.RSP)
	}
	return false
}

// outlastsCall reports whether r is neither an argument of clock_gettime nor changed by it.
func outlastsCall(r x86asm.Reg) bool {
	switch r {
	case x86asm.EAX, x86asm.RAX, x86asm.ECX, x86asm.RCX, x86asm.R11L, x86asm.R11, x86asm.EDI, x86asm.RDI, x86asm.ESI, x86asm.RSI:
		return false
	}
	return true
}
