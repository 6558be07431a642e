package console

import (
	"os"
	"syscall"
	"unsafe"
)

// TerminalWidth returns the number of columns of the terminal f, or 0 if f is not a terminal.
func TerminalWidth(f *os.File) int {
	var size struct{ Rows, Cols, X, Y uint16 }
	if _, _, e := syscall.Syscall(syscall.SYS_IOCTL, f.Fd(), syscall.TIOCGWINSZ, uintptr(unsafe.Pointer(&size))); e != 0 {
		return 0
	}
	if size.Cols == 0 { // the size of this terminal was never set
		return 80
	}
	return int(size.Cols)
}
