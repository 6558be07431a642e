package kern

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Events returns what poll(2) reports for f at this moment. broken stands for POLLERR, POLLHUP and a
// failure of the call.
func Events(f *os.File) (readable, broken bool) {
	broken = true
	_ = control(f, func(fd int) {
		p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		if _, err := ready(p); err == nil {
			readable, broken = p[0].Revents&unix.POLLIN != 0, p[0].Revents&^unix.POLLIN != 0
		}
	})
	return readable, broken
}

// PipeFill returns the capacity of the pipe behind f, and the number of its unread bytes. Both are 0
// after an error.
func PipeFill(f *os.File) (size, unread int) {
	_ = control(f, func(fd int) {
		s, err := unix.FcntlInt(uintptr(fd), unix.F_GETPIPE_SZ, 0)
		if n, err2 := unix.IoctlGetInt(fd, unix.TIOCINQ); err == nil && err2 == nil {
			size, unread = s, int(int32(n))
		}
	})
	return size, unread
}

// SameOpenFile reports whether descriptor x of process a and descriptor y of process b share their
// file position.
func SameOpenFile(a, x, b, y int) bool {
	yes, _ := CompareOpenFiles(a, x, b, y) // fails if one of them is closed
	return yes
}

// CompareOpenFiles is SameOpenFile with the error of kcmp.
func CompareOpenFiles(a, x, b, y int) (bool, error) { return sameOf(a, b, 0, x, y) }

// Punch frees n bytes of f at offset off. They then read as zeros.
func Punch(f *os.File, off, n int64) (err error) {
	if e := control(f, func(fd int) { err = unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n) }); e != nil {
		return e
	}
	if err != nil {
		return fmt.Errorf("free a part of %s: %w", f.Name(), err)
	}
	return nil
}
