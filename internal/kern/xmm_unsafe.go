package kern

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// fxsave is struct user_fpregs_struct.
type fxsave struct {
	_   [160]byte
	xmm [16][16]byte
	_   [96]byte
}

func (f *fxsave) ptrace(request, tid int) error {
	if _, _, e := unix.Syscall6(unix.SYS_PTRACE, uintptr(request), uintptr(tid), 0, uintptr(unsafe.Pointer(f)), 0, 0); e != 0 {
		return fmt.Errorf("XMM registers of thread %d: %w", tid, e)
	}
	return nil
}

// GetXMM returns register XMMn of a stopped thread.
func GetXMM(tid, n int) ([16]byte, error) {
	var f fxsave
	err := f.ptrace(unix.PTRACE_GETFPREGS, tid)
	return f.xmm[n], err
}

// SetXMM sets register XMMn of a stopped thread. The upper half of YMMn is not changed.
func SetXMM(tid, n int, v [16]byte) error {
	var f fxsave
	if err := f.ptrace(unix.PTRACE_GETFPREGS, tid); err != nil {
		return err
	}
	f.xmm[n] = v
	return f.ptrace(unix.PTRACE_SETFPREGS, tid)
}
