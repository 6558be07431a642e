package kern

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// PendingError returns the pending error of a socket and clears it (SO_ERROR).
func PendingError(f *os.File) (e Errno, err error) {
	var n int
	if cerr := control(f, func(fd int) { n, err = unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ERROR) }); cerr != nil {
		return 0, cerr
	}
	return Errno(n), err
}

// Blocks reports whether the file f lacks O_NONBLOCK.
func Blocks(f *os.File) (yes bool, err error) {
	var flags int
	if cerr := control(f, func(fd int) { flags, err = unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0) }); cerr != nil {
		return false, cerr
	}
	return flags&unix.O_NONBLOCK == 0, err
}

// Socket has SO_DOMAIN, SO_TYPE and SO_RCVLOWAT of a socket.
type Socket struct{ Domain, Type, LowWater uint64 }

// SocketOf describes the socket f.
func SocketOf(f *os.File) (s Socket, err error) {
	cerr := control(f, func(fd int) {
		get := func(opt int) uint64 {
			n, e := unix.GetsockoptInt(fd, unix.SOL_SOCKET, opt)
			err = errors.Join(err, e)
			return uint64(n)
		}
		s = Socket{get(unix.SO_DOMAIN), get(unix.SO_TYPE), get(unix.SO_RCVLOWAT)}
	})
	return s, errors.Join(cerr, err)
}

// SocketTimeouts returns SO_RCVTIMEO and SO_SNDTIMEO of a socket; 0 means no timeout.
func SocketTimeouts(f *os.File) (receive, send time.Duration, err error) {
	var errs [2]error
	err = control(f, func(fd int) {
		for i, to := range []*time.Duration{&receive, &send} {
			var tv *unix.Timeval
			if tv, errs[i] = unix.GetsockoptTimeval(fd, unix.SOL_SOCKET, []int{unix.SO_RCVTIMEO, unix.SO_SNDTIMEO}[i]); errs[i] == nil {
				*to = time.Duration(tv.Nano())
			}
		}
	})
	return receive, send, errors.Join(err, errs[0], errs[1])
}

// SetSocketTimeout sets SO_SNDTIMEO of a socket if send is true, and SO_RCVTIMEO otherwise. A d of
// 0 means no timeout.
func SetSocketTimeout(f *os.File, send bool, d time.Duration) (err error) {
	opt := unix.SO_RCVTIMEO
	if send {
		opt = unix.SO_SNDTIMEO
	}
	tv := unix.NsecToTimeval(int64(d))
	if cerr := control(f, func(fd int) { err = unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, opt, &tv) }); cerr != nil {
		return cerr
	}
	return err
}

// IdleProcess gives all threads of process pid the policy SCHED_IDLE if yes is true, and
// SCHED_OTHER otherwise. Their nice values stay.
func IdleProcess(pid int, yes bool) error {
	es, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil {
		return err
	}
	const other, idle = 0, 5
	policy := uint32(other)
	if yes {
		policy = idle
	}
	for _, e := range es {
		tid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if err := unix.SchedSetAttr(tid, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: policy, Nice: PriorityOf(tid).Nice}, 0); err != nil {
			return fmt.Errorf("set the scheduling policy of thread %d: %w", tid, err)
		}
	}
	return nil
}

// Nap blocks the calling OS thread for d.
func Nap(d time.Duration) {
	ts := unix.NsecToTimespec(int64(d))
	_ = unix.Nanosleep(&ts, nil) // a signal may end the sleep early, which is harmless
}

// NapExactly sets the timer slack of the calling OS thread to 1 ns, so that Nap ends on time. By
// default the kernel adds up to 50 µs.
func NapExactly() { _ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0) }

// Threads returns how many threads process pid has, or 0 if it has ended.
func Threads(pid int) int {
	var st unix.Stat_t
	if err := unix.Stat(fmt.Sprintf("/proc/%d/task", pid), &st); err != nil {
		return 0
	}
	return int(st.Nlink) - 2
}

// ReadStart reads the beginning of a file in /proc into b with one system call. It returns the
// number of bytes: 0 if the file cannot be read.
func ReadStart(f *os.File, b []byte) int {
	n, _ := unix.Pread(int(f.Fd()), b, 0)
	return max(n, 0)
}
