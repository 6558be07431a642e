package kern

import (
	"fmt"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// AwaitOwner waits for the PI futex *word, which contains the TID of its owner. If the calling OS
// thread has a real-time priority, the owner inherits it during the wait (see futex(2)). The owner
// may be a thread of any process, and need not know about the futex.
//
// AwaitOwner returns when the owner ends or executes a program. It also returns when *word was set
// to 0 and the calling thread then gets a signal.
func AwaitOwner(word *uint32) error {
	const lockPI = 6 // without FUTEX_PRIVATE_FLAG, because the owner is in another process
	_, e := blockingSyscall6(unix.SYS_FUTEX, uintptr(unsafe.Pointer(word)), lockPI, 0, 0, 0, 0)
	if e != 0 && e != ESRCH {
		return fmt.Errorf("futex(FUTEX_LOCK_PI): %w", e)
	}
	return nil
}

// RealTime gives thread tid of this program the lowest real-time priority if yes is true, and
// SCHED_OTHER otherwise. Threads that it creates do not inherit the real-time priority. If the
// thread is in AwaitOwner, the futex owner's priority changes too, before RealTime returns.
func RealTime(tid int, yes bool) error {
	const other, fifo, resetOnFork = 0, 1, 0x40000000
	policy, priority := uintptr(other), int32(0)
	if yes {
		policy, priority = fifo, 1
	}
	_, _, e := unix.RawSyscall(unix.SYS_SCHED_SETSCHEDULER, uintptr(tid), policy|resetOnFork, uintptr(unsafe.Pointer(&priority)))
	return wrap("sched_setscheduler", tid, e)
}

// UsedTime returns the CPU time of all threads of process pid. It is much faster than reading
// /proc.
func UsedTime(pid int) (time.Duration, error) {
	emulated, _ := EmulatedCPU(pid)
	used, err := realUsedTime(pid)
	return used + emulated, err
}

func realUsedTime(pid int) (time.Duration, error) {
	var ts unix.Timespec
	if _, _, e := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, uintptr(CPUClock(pid)), uintptr(unsafe.Pointer(&ts)), 0); e != 0 {
		return 0, fmt.Errorf("read the CPU clock of process %d: %w", pid, e)
	}
	return time.Duration(ts.Nano()), nil
}
