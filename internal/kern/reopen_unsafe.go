package kern

import (
	"cmp"
	"encoding/binary"
	"errors"
	"os"
	"runtime"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// SocketOption returns the bytes of an option of a socket, or nil if the socket has no such option.
func SocketOption(fd, level, name int) []byte {
	var b [64]byte
	n := uint32(len(b))
	if _, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), uintptr(level), uintptr(name), uintptr(unsafe.Pointer(&b)), uintptr(unsafe.Pointer(&n)), 0); errno != 0 {
		return nil
	}
	return b[:min(n, uint32(len(b)))]
}

// Timerfd returns a new timerfd.
func Timerfd(clock int) (int, error) { return unix.TimerfdCreate(clock, unix.TFD_CLOEXEC) }

// TimerfdLeft returns the ns until a timerfd expires. The kernel then counts the periods that have passed.
func TimerfdLeft(fd int) (int64, error) {
	var t unix.ItimerSpec
	err := unix.TimerfdGettime(fd, &t)
	return t.Value.Nano(), err
}

// SetTimerfd arms a timerfd, and gives it a number of unread expirations.
func SetTimerfd(fd, flags int, value, interval int64, ticks uint64) error {
	const setTicks = 0x40085400
	err := unix.TimerfdSettime(fd, flags, &unix.ItimerSpec{Value: unix.NsecToTimespec(value), Interval: unix.NsecToTimespec(interval)}, nil)
	if err == nil && ticks > 0 {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), setTicks, uintptr(unsafe.Pointer(&ticks))); errno != 0 {
			return os.NewSyscallError("TFD_IOC_SET_TICKS", errno)
		}
	}
	return err
}

// Ring is an io_uring without requests in flight, and without unread results.
type Ring struct {
	Results uint32 `json:"results"` // the number of entries for completions
	Done    uint32 `json:"done"`    // requests so far
	Entries []byte `json:"entries"` // the submission queue entries
	Array   []byte `json:"array"`   // their indices; empty with IORING_SETUP_NO_SQARRAY
}

// The layout of an io_uring with entries of the usual sizes. NewRing checks it.
const (
	RingEntries, RingEntrySize                                       = 0x10000000, 64 // an offset for mmap
	ringSQTail, ringCQHead, ringCQTail, ringSizes, ringCQEs, cqeSize = 4, 8, 12, 24, 64, 16

	// MostRingRequests bounds the time of NewRing, which repeats that many.
	MostRingRequests = 1 << 25
)

// ErrRingInUse means that an io_uring has more state than a Ring.
var ErrRingInUse = errors.New("it has a request, a result, an eventfd, a single issuer or an unknown layout")

func arrayOffset(results uint32) int { return (ringCQEs + int(results)*cqeSize + 63) &^ 63 }

func mapRing(fd int, offset int64, size int, do func([]byte) error) error {
	b, err := unix.Mmap(fd, offset, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return os.NewSyscallError("mmap", err)
	}
	return cmp.Or(do(b), unix.Munmap(b))
}

// RingOf reads an io_uring, of whose two parts the program maps that many bytes.
func RingOf(fd, queues, entries int) (r Ring, err error) {
	const registerEventfd = 4
	if _, _, errno := unix.Syscall6(unix.SYS_IO_URING_REGISTER, uintptr(fd), registerEventfd, 0, 1, 0, 0); errno != unix.EFAULT {
		return r, ErrRingInUse
	}
	err = mapRing(fd, 0, queues, func(b []byte) error {
		word := func(at int) uint32 { return binary.LittleEndian.Uint32(b[at:]) }
		n := int(word(ringSizes))
		r.Done, r.Results = word(0), word(ringSizes+4)
		array := arrayOffset(r.Results)
		if word(ringSQTail) != r.Done || word(ringCQHead) != r.Done || word(ringCQTail) != r.Done || r.Done > MostRingRequests ||
			n == 0 || max(n*RingEntrySize, os.Getpagesize()) != entries || queues >= array+4*n+os.Getpagesize() {
			return ErrRingInUse
		}
		if array+4*n <= len(b) && n > 1 && word(array+4) != 0 {
			r.Array = append(r.Array, b[array:][:4*n]...)
		}
		return mapRing(fd, RingEntries, entries, func(b []byte) error {
			r.Entries = append(r.Entries, b[:n*RingEntrySize]...)
			return nil
		})
	})
	return r, err
}

// NewRing returns an io_uring like r. Only requests advance the kernel's counters, so it submits empty ones.
func NewRing(r *Ring) (int, error) {
	const withResults, getEvents, arrayAt, cqesAt = 8, 1, 16, 25
	le, n := binary.LittleEndian, uint32(len(r.Entries)/RingEntrySize)
	params := [30]uint32{1: r.Results, 2: withResults}
	fd, _, errno := unix.Syscall(unix.SYS_IO_URING_SETUP, uintptr(n), uintptr(unsafe.Pointer(&params)), 0)
	if errno != 0 {
		return 0, os.NewSyscallError("io_uring_setup", errno)
	}
	array, err := arrayOffset(r.Results), errors.New("this kernel gives an io_uring another layout")
	if params[0] == n && params[1] == r.Results && params[cqesAt] == ringCQEs && int(params[arrayAt]) == array {
		err = mapRing(int(fd), 0, array+4*int(n), func(b []byte) error {
			for i := range int(n) { // with these indices, a program need not know of the array
				le.PutUint32(b[array+4*i:], uint32(i))
			}
			for done := uint32(0); done < r.Done; le.PutUint32(b[ringCQHead:], done) {
				step := min(n, r.Done-done)
				done += step
				le.PutUint32(b[ringSQTail:], done)
				if _, _, errno := unix.Syscall6(unix.SYS_IO_URING_ENTER, fd, uintptr(step), uintptr(step), getEvents, 0, 0); errno != 0 {
					return os.NewSyscallError("io_uring_enter", errno)
				}
			}
			copy(b[array:], r.Array)
			return mapRing(int(fd), RingEntries, int(n)*RingEntrySize, func(b []byte) error { copy(b, r.Entries); return nil })
		})
	}
	if err != nil {
		unix.Close(int(fd))
	}
	return int(fd), err
}

// AwaitTimers returns when the timers that are due have fired. A processor fires all its due timers in one
// interrupt, so a short sleep on each is enough.
func AwaitTimers() {
	var all unix.CPUSet
	var wg sync.WaitGroup
	_ = unix.SchedGetaffinity(0, &all) // fails only with more than 1024 processors
	for cpu := range len(all) * 64 {
		if all.IsSet(cpu) {
			wg.Go(func() {
				runtime.LockOSThread()
				defer runtime.UnlockOSThread()
				var one unix.CPUSet
				if one.Set(cpu); unix.SchedSetaffinity(0, &one) == nil {
					for unix.Nanosleep(&unix.Timespec{Nsec: 1}, nil) == unix.EINTR {
					}
					_ = unix.SchedSetaffinity(0, &all) // it has just been valid
				}
			})
		}
	}
	wg.Wait()
}

// completeName gives an abstract Unix address all its bytes, by getsockname or getpeername. Package syscall ends
// it at the first zero.
func completeName(a syscall.Sockaddr, call uintptr, fd int) {
	const pathAt = 2
	var b [unix.SizeofSockaddrAny]byte
	n := uint32(len(b))
	_, _, errno := unix.Syscall(call, uintptr(fd), uintptr(unsafe.Pointer(&b)), uintptr(unsafe.Pointer(&n)))
	if u, ok := a.(*syscall.SockaddrUnix); ok && errno == 0 && n > pathAt && b[pathAt] == 0 {
		u.Name = "@" + string(b[pathAt+1:n])
	}
}
