package kern

import (
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Linger waits for the next event of a series, such as the system calls of a guest. While events
// come in quick succession, the waiting thread keeps its P (Go scheduler slot) for a
// moment. Otherwise each event would wake several threads of the Go runtime, which costs about
// as much as handling the call. Use one Linger for each source of events.
type Linger struct {
	fast    bool // the last event came within lingerTime
	yielded time.Time
}

const (
	// lingerTime is how long a thread keeps the last free P.
	lingerTime = 400 * time.Microsecond
	// lingerLong is how long it keeps another P. That is longer than a tick of the kernel at 250 Hz. A
	// shorter timeout makes the kernel set the hardware timer twice, which is slow in a virtual
	// machine.
	lingerLong = 5 * time.Millisecond
)

// lingering counts the threads that currently wait without releasing their P.
var lingering atomic.Int32

// wait waits for one event. If the thread may keep its P, it first calls f, which must return
// within the given timeout. Unless f has returned true, it then calls rest, the ordinary blocking
// wait.
func (l *Linger) wait(f func(*unix.Timespec) bool, rest func()) {
	start := time.Now()
	if start.Sub(l.yielded) > time.Millisecond { // other goroutines may need the P
		runtime.Gosched()
		l.yielded = start
	}
	done := false
	if l.fast {
		if free := runtime.GOMAXPROCS(0) - int(lingering.Add(1)); free >= 0 {
			ts := unix.NsecToTimespec(int64(lingerTime))
			if free > 0 {
				ts = unix.NsecToTimespec(int64(lingerLong))
			}
			done = f(&ts)
		}
		lingering.Add(-1)
	}
	if !done {
		rest()
	}
	l.fast = time.Since(start) < lingerTime
}

// PollIn waits until f is readable (in), or until its other end is closed or stop is rung (ended).
func (l *Linger) PollIn(f *os.File, stop *Bell) (in, ended bool) {
	if stop.rung.Load() {
		return false, true
	}
	l.wait(func(ts *unix.Timespec) bool { in = readable(f.Fd(), ts); return in }, func() { in, ended = stop.pollIn(f) })
	return in, ended
}

// Read reads from the socket c into b. If no data arrives soon, it calls rest, which
// must do an ordinary blocking read.
func (l *Linger) Read(c syscall.RawConn, b []byte, rest func([]byte) (int, error)) (n int, err error) {
	l.wait(func(ts *unix.Timespec) bool {
		if late := c.Read(func(fd uintptr) bool {
			n, err = unix.Read(int(fd), b)
			if err == unix.EAGAIN && readable(fd, ts) {
				n, err = unix.Read(int(fd), b)
			}
			return true
		}); late != nil {
			return false // c is closed or its deadline has passed: rest returns the error
		}
		if err != nil {
			n = 0
		}
		return n > 0 || err != nil && err != unix.EAGAIN && err != unix.EINTR
	}, func() { n, err = rest(b) })
	return n, err
}

// FutexWait is like the function FutexWait without a timeout, but may keep the P for a moment.
func (l *Linger) FutexWait(a *uint32, v uint32) {
	if atomic.LoadUint32(a) != v {
		return
	}
	l.wait(func(ts *unix.Timespec) bool {
		_, _, _ = unix.RawSyscall6(unix.SYS_FUTEX, uintptr(unsafe.Pointer(a)), 0, uintptr(v), uintptr(unsafe.Pointer(ts)), 0, 0)
		return atomic.LoadUint32(a) != v
	}, func() { FutexWait(a, v, -1) })
}

// readable waits at most ts until fd is readable. The thread keeps its P.
func readable(fd uintptr, ts *unix.Timespec) bool {
	p := unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}
	n, _, e := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&p)), 1, uintptr(unsafe.Pointer(ts)), 0, 0, 0)
	return e == 0 && n > 0 && p.Revents&unix.POLLIN != 0
}
