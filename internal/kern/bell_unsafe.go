package kern

import (
	"os"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Bell interrupts Linger.PollIn. After Ring, current and future waits return at once.
type Bell struct {
	f    *os.File // an eventfd; nil if it could not be created (too many open files)
	rung atomic.Bool
}

// NewBell returns a Bell that has not been rung.
func NewBell() *Bell {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return &Bell{}
	}
	return &Bell{f: os.NewFile(uintptr(fd), "eventfd")}
}

// Ring ends all waits.
func (b *Bell) Ring() {
	b.rung.Store(true)
	if b.f != nil {
		_, _ = b.f.Write([]byte{1, 0, 0, 0, 0, 0, 0, 0}) // fails only after 2^64 calls of Ring
	}
}

// Close closes the eventfd. Call it only after all waits have returned.
func (b *Bell) Close() {
	if b != nil && b.f != nil {
		b.f.Close()
	}
}

// pollIn waits until f is readable (in), or until its other end is closed or b is rung (ended).
func (b *Bell) pollIn(f *os.File) (in, ended bool) {
	ps := &[2]unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLIN}}
	n, ms := 1, 200 // without an eventfd b.rung must be read from time to time
	if b.f != nil {
		ps[1] = unix.PollFd{Fd: int32(b.f.Fd()), Events: unix.POLLIN}
		n, ms = 2, -1
	}
	for !b.rung.Load() {
		ps[0].Revents = 0
		_, e := blockingSyscall6(unix.SYS_POLL, uintptr(unsafe.Pointer(ps)), uintptr(n), uintptr(ms), 0, 0, 0)
		switch r := ps[0].Revents; { // POLLERR alone does not end the wait: see poll
		case e != 0 && e != unix.EINTR:
			return false, false
		case e == 0 && r&unix.POLLIN != 0:
			return true, false
		case e == 0 && r&(unix.POLLHUP|unix.POLLNVAL) != 0:
			return false, true
		}
	}
	return false, true
}
