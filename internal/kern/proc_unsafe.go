package kern

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"mosix/internal/abi"
)

// PidfdOpen returns a pidfd of process pid. Unlike a PID, it never refers to another process.
func PidfdOpen(pid int) (*os.File, error) {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return nil, fmt.Errorf("pidfd_open %d: %w", pid, err)
	}
	return os.NewFile(uintptr(fd), fmt.Sprint(pidfdPrefix, pid)), nil
}

// pidfdPrefix and the PID are the name of a pidfd.
const pidfdPrefix = "pidfd:"

// PidfdWait waits until the process behind pidfd has ended, for at most d. A negative d means no
// limit.
func PidfdWait(pidfd *os.File, d time.Duration) (ended bool, err error) {
	events, err := poll(pidfd, d)
	return events != 0, err
}

// Kill sends sig to a process.
func Kill(pid, sig int) error { return wrap("kill", pid, errnoOf(unix.Kill(pid, unix.Signal(sig)))) }

// Tgkill sends sig to thread tid of process pid.
func Tgkill(pid, tid, sig int) error {
	return wrap("tgkill", tid, errnoOf(unix.Tgkill(pid, tid, unix.Signal(sig))))
}

func errnoOf(err error) Errno {
	if e, ok := err.(Errno); ok {
		return e
	}
	return 0
}

// FutexWait sleeps while *a equals v, for at most d. A negative d means no limit.
func FutexWait(a *uint32, v uint32, d time.Duration) {
	var ts *unix.Timespec
	if d >= 0 {
		t := unix.NsecToTimespec(int64(d))
		ts = &t
	}
	if atomic.LoadUint32(a) == v {
		_, _ = blockingSyscall6(unix.SYS_FUTEX, uintptr(unsafe.Pointer(a)), 0, uintptr(v), uintptr(unsafe.Pointer(ts)), 0, 0)
	}
}

// FutexWake wakes up to n threads that wait on the futex a.
func FutexWake(a *uint32, n int) {
	_, _, _ = unix.RawSyscall6(unix.SYS_FUTEX, uintptr(unsafe.Pointer(a)), 1, uintptr(n), 0, 0, 0)
}

// Word returns the 32-bit word at offset off of the shared memory b, for atomic access.
func Word(b []byte, off int) *uint32 { return (*uint32)(unsafe.Pointer(&b[off : off+4][0])) }

// Long returns the 64-bit word at offset off of the shared memory b.
func Long(b []byte, off int) *uint64 { return (*uint64)(unsafe.Pointer(&b[off : off+8][0])) }

// Clock identifiers.
const (
	ClockRealtime  = unix.CLOCK_REALTIME
	ClockMonotonic = unix.CLOCK_MONOTONIC
	ClockBoottime  = unix.CLOCK_BOOTTIME
	// ClockMonotonicCoarse is the monotonic time of the last timer tick.
	ClockMonotonicCoarse = unix.CLOCK_MONOTONIC_COARSE
)

// Now reads a clock, in nanoseconds.
func Now(clock int) int64 {
	var ts unix.Timespec
	_ = unix.ClockGettime(int32(clock), &ts)
	return ts.Nano()
}

// Notif is struct seccomp_notif: a system call whose thread waits for the agent's answer.
type Notif struct {
	ID    uint64
	PID   uint32
	Flags uint32
	Nr    int32
	Arch  uint32
	IP    uint64
	Args  [6]uint64
}

const (
	notifRecv     = 0xc0502100
	notifSend     = 0xc0182101
	notifIDValid  = 0x40082102
	notifSetFlags = 0x40082104
	notifAddFD    = 0x40182103
)

// NotifSyncWakeUp makes the kernel wake the agent on the processor of the thread whose system call
// is reported. On an idle machine this is four times faster.
func NotifSyncWakeUp(f *os.File) error {
	_, _, e := unix.Syscall(unix.SYS_IOCTL, f.Fd(), notifSetFlags, 1)
	return wrap("SECCOMP_IOCTL_NOTIF_SET_FLAGS", int(f.Fd()), e)
}

// NotifRecv blocks until a notification arrives, and reads it into n. ENOENT means that the thread
// which made the system call has ended. The kernel reports a call only once, and counts it as
// reported as soon as it has written n.
func NotifRecv(f *os.File, n *Notif) error {
	*n = Notif{}
	if _, e := ioctl(f, notifRecv, unsafe.Pointer(n)); e != 0 {
		return fmt.Errorf("SECCOMP_IOCTL_NOTIF_RECV: %w", e)
	}
	return nil
}

// NotifSend answers call id. The thread gets ret, a value or -errno. If proceed is true, the kernel
// executes the call instead.
func NotifSend(f *os.File, id uint64, ret int64, proceed bool) error {
	var r struct {
		id    uint64
		val   int64
		err   int32
		flags uint32
	}
	r.id = id
	switch {
	case proceed:
		r.flags = 1
	case abi.IsErr(ret):
		r.err = int32(ret)
	default:
		r.val = ret
	}
	if _, e := ioctl(f, notifSend, unsafe.Pointer(&r)); e != 0 {
		return fmt.Errorf("SECCOMP_IOCTL_NOTIF_SEND: %w", e)
	}
	return nil
}

// NotifAddFD installs file as descriptor fd in the process that waits in call id. If fd is open in
// that process, it is replaced.
func NotifAddFD(f *os.File, id uint64, file *os.File, fd int) error {
	const setFD, cloexec = 1, 0x80000
	a := struct {
		id                     uint64
		flags, src, new, flag2 uint32
	}{id, setFD, uint32(file.Fd()), uint32(fd), cloexec}
	if _, e := ioctl(f, notifAddFD, unsafe.Pointer(&a)); e != 0 {
		return fmt.Errorf("SECCOMP_IOCTL_NOTIF_ADDFD: %w", e)
	}
	return nil
}

// NotifHold puts the thread that waits in call id into a sleep that only SIGKILL interrupts. The
// filter must have SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV. Without NotifHold the kernel switches to
// this sleep only at the first signal, which can be too late: see feature.SeccompAnswers.
func NotifHold(f *os.File, id uint64) error {
	// Adding a descriptor wakes the thread. Descriptor -1 fails with EBADF, and the thread then
	// enters the killable sleep.
	if err := NotifAddFD(f, id, f, -1); !errors.Is(err, unix.EBADF) {
		return err
	}
	return nil
}

// NotifValid reports whether call id is still waiting for its answer.
func NotifValid(f *os.File, id uint64) bool {
	_, e := ioctl(f, notifIDValid, unsafe.Pointer(&id))
	return e == 0
}

// PollIn waits until f is readable (in) or its other end is closed (hup), for at most d. A negative
// d means no limit. f is a seccomp listener or a pipe.
func PollIn(f *os.File, d time.Duration) (in, hup bool) {
	events, _ := poll(f, d) // events is 0 after an error
	return events&unix.POLLIN != 0, events&(unix.POLLHUP|unix.POLLNVAL) != 0
}

// ready polls ps without blocking, and returns the number of descriptors that have events.
func ready(ps []unix.PollFd) (int, error) {
	for {
		n, _, e := unix.RawSyscall(unix.SYS_POLL, uintptr(unsafe.Pointer(unsafe.SliceData(ps))), uintptr(len(ps)), 0)
		if e != unix.EINTR {
			return int(n), wrap("poll", 0, e)
		}
	}
}

// poll waits until f is readable or its other end is closed, for at most d, and returns the events
// of poll(2). A signal, such as those of the Go runtime, does not end the wait.
func poll(f *os.File, d time.Duration) (events int16, err error) {
	p := &unix.PollFd{Fd: int32(f.Fd()), Events: unix.POLLIN}
	// Poll without blocking first: often an event is pending, and the raw call is cheaper.
	_, _, e := unix.RawSyscall(unix.SYS_POLL, uintptr(unsafe.Pointer(p)), 1, 0)
	for start := time.Now(); ; {
		// A seccomp listener reports POLLERR if a signal came while the kernel waited for the
		// filter's lock.
		if e == 0 && p.Revents&^unix.POLLERR != 0 || e != 0 && e != unix.EINTR {
			return p.Revents, wrap("poll", int(p.Fd), e)
		}
		left := d - time.Since(start)
		if d >= 0 && left < time.Millisecond {
			return 0, nil
		}
		ms := -1
		if d >= 0 {
			ms = int(left.Milliseconds())
		}
		_, e = blockingSyscall6(unix.SYS_POLL, uintptr(unsafe.Pointer(p)), 1, uintptr(ms), 0, 0, 0)
	}
}

// SoftLimit returns a resource limit of a process. For that of another user it needs CAP_SYS_RESOURCE.
func SoftLimit(pid, what int) (uint64, error) {
	var l unix.Rlimit
	err := unix.Prlimit(pid, what, nil, &l)
	return l.Cur, err
}

// SetLimit sets a resource limit of another process, but does not raise the hard limit.
func SetLimit(pid, what int, soft, hard uint64) error {
	var old unix.Rlimit
	if err := unix.Prlimit(pid, what, nil, &old); err != nil {
		return fmt.Errorf("read limit %d of process %d: %w", what, pid, err)
	}
	hard = min(hard, old.Max)
	if err := unix.Prlimit(pid, what, &unix.Rlimit{Cur: min(soft, hard), Max: hard}, nil); err != nil {
		return fmt.Errorf("set limit %d of process %d: %w", what, pid, err)
	}
	return nil
}

// LiftLimit removes a resource limit of another process. If the agent may not do that, it raises
// the soft limit to the hard limit. The returned function restores the old limit.
func LiftLimit(pid, what int) (back func()) {
	var old unix.Rlimit
	if unix.Prlimit(pid, what, nil, &old) != nil {
		return func() {}
	}
	const none = unix.RLIM_INFINITY
	if unix.Prlimit(pid, what, &unix.Rlimit{Cur: none, Max: none}, nil) != nil {
		_ = unix.Prlimit(pid, what, &unix.Rlimit{Cur: old.Max, Max: old.Max}, nil)
	}
	return func() { _ = unix.Prlimit(pid, what, &old, nil) }
}

// MayLiftLimits reports whether this program has CAP_SYS_RESOURCE, which LiftLimit needs.
func MayLiftLimits() bool {
	var caps [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &caps[0])
	return err == nil && caps[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0
}

// CPUClock returns the ID of the clock that counts the CPU time of process pid.
func CPUClock(pid int) int { return ^pid<<3 | 2 }

// Resource limits (RLIMIT_*). A guest has the same limits on memory and CPU time as at home.
const (
	LimitCPU     = unix.RLIMIT_CPU
	LimitData    = unix.RLIMIT_DATA
	LimitStack   = unix.RLIMIT_STACK
	LimitMemlock = unix.RLIMIT_MEMLOCK
	LimitAS      = unix.RLIMIT_AS
	LimitFiles   = unix.RLIMIT_NOFILE
	LimitRTTime  = unix.RLIMIT_RTTIME
	LimitCore    = unix.RLIMIT_CORE

	LimitSigpending = unix.RLIMIT_SIGPENDING
)
