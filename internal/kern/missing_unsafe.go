package kern

import (
	"encoding/binary"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"mosix/internal/mem"
)

// MissingFlags are the flags of userfaultfd(2) for ReportMissing. With UFFD_USER_MODE_ONLY a system
// call that uses a missing page fails with EFAULT, and does not wait.
const MissingFlags = unix.O_CLOEXEC | unix.O_NONBLOCK | 1

// ReportMissing makes the new userfaultfd f report threads that touch missing pages of shared
// memory in rs. Such a thread waits until it is interrupted or woken, and then repeats its
// instruction.
func ReportMissing(f *os.File, rs []mem.Range) error {
	const featShmem, featThread, registerMissing = 1 << 5, 1 << 8, 1
	api := [3]uint64{uffdAPIVersion, featShmem | featThread}
	if _, e := ioctl(f, uffdioAPI, unsafe.Pointer(&api)); e != 0 {
		return fmt.Errorf("UFFDIO_API for missing pages of shared memory: %w", e)
	}
	for _, r := range rs {
		a := [4]uint64{uint64(r.Start), r.Len(), registerMissing}
		if _, e := ioctl(f, uffdioRegister, unsafe.Pointer(&a)); e != 0 {
			return fmt.Errorf("UFFDIO_REGISTER %v: %w", r, e)
		}
	}
	return nil
}

// ReportsMissing reports whether this kernel supports ReportMissing.
func ReportsMissing() bool {
	fd, _, e := unix.Syscall(unix.SYS_USERFAULTFD, MissingFlags, 0, 0)
	if e != 0 {
		return false
	}
	f := os.NewFile(fd, "userfaultfd")
	defer f.Close()
	return ReportMissing(f, nil) == nil
}

// NextMissing reads the next page fault from the userfaultfd f. It returns the TID of the faulting
// thread in that thread's PID namespace, or 0 if no fault is pending.
func NextMissing(f *os.File) int {
	var msg [32]byte
	if n, _ := unix.Read(int(f.Fd()), msg[:]); n != len(msg) {
		return 0
	}
	return int(binary.LittleEndian.Uint32(msg[24:]))
}

// WakeMissing wakes the threads that wait for pages in r, so that f reports them again.
func WakeMissing(f *os.File, r mem.Range) {
	const uffdioWake = 0x8010aa02
	a := [2]uint64{uint64(r.Start), r.Len()}
	_, _ = ioctl(f, uffdioWake, unsafe.Pointer(&a)) // it fails only for an invalid range
}
