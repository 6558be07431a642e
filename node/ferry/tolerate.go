package ferry

import (
	"slices"
	"syscall"
	"time"

	"mosix/internal/abi"
	"mosix/internal/procfs"
)

// continued lists the calls that go on after a stop, by the kernel or by a Holder.
var continued = []uint64{
	abi.SysWait4, syscall.SYS_WAITID, abi.SysFutex, abi.SysRestartSyscall,
	abi.SysPoll, abi.SysPpoll, syscall.SYS_SELECT, syscall.SYS_PSELECT6,
	abi.SysEpollWait, abi.SysEpollPwait, abi.SysEpollPwait2,
	abi.SysNanosleep, abi.SysClockNanosleep, abi.SysPause, abi.SysRtSigsuspend, abi.SysRtSigtimedwait,
	abi.SysRead, syscall.SYS_READV, abi.SysRecvfrom,
	abi.SysWrite, abi.SysWritev, abi.SysSendto, abi.SysSendmsg,
	syscall.SYS_ACCEPT, syscall.SYS_ACCEPT4, syscall.SYS_FLOCK, syscall.SYS_FCNTL,
	syscall.SYS_SEMOP, syscall.SYS_SEMTIMEDOP,
}

const (
	// outOfCall is the CPU time after which a thread has left the call in which it was woken.
	outOfCall = time.Millisecond
	// A runnable thread gets this many looks, with this pause between them, to use that time.
	mostLooks = 40
	lookPause = 5 * time.Millisecond
)

// ToleratesStop reports whether each thread of process pid computes, or sleeps in a call that goes on
// after a stop. A thread that was just woken is runnable, but still in its call, and /proc does not show
// that call. So ToleratesStop watches runnable threads until they have used some CPU time.
func ToleratesStop(pid int) bool {
	w := stopWatcher{pid: pid, woken: map[int]wakeup{}}
	for range mostLooks {
		tids, err := procfs.Default.Tasks(pid)
		if err != nil {
			return false
		}
		worst := tolerates
		for _, tid := range tids {
			worst = max(worst, w.look(tid))
		}
		if worst != undecided {
			return worst == tolerates
		}
		time.Sleep(lookPause)
	}
	return false
}

// tolerance is how a thread would take a stop. The values are ordered from best to worst.
type tolerance int

const (
	tolerates tolerance = iota
	undecided
	notices
)

// stopWatcher compares the threads of a process with its earlier looks at them.
type stopWatcher struct {
	pid   int
	woken map[int]wakeup
}

// wakeup has the counters of a thread at the first look after its latest sleep.
type wakeup struct {
	yields uint64
	cpu    time.Duration
}

func (w *stopWatcher) look(tid int) tolerance {
	call, callErr := procfs.Default.Syscall(w.pid, tid)
	sched, _ := procfs.Default.SchedStat(w.pid, tid) // after an error the thread seems to get no CPU time
	st, err := procfs.Default.TaskStatus(w.pid, tid)
	switch {
	case err != nil:
		return tolerates // the thread has ended
	case st.State != 'R' && st.State != 'S':
		return notices
	case callErr == nil && !call.Runs():
		return toleranceOf(call.Call)
	}
	first, seen := w.woken[tid]
	if !seen || first.yields != st.Yields {
		w.woken[tid] = wakeup{yields: st.Yields, cpu: sched.CPU}
		return undecided
	}
	if sched.CPU-first.cpu < outOfCall {
		return undecided
	}
	return tolerates
}

// toleranceOf judges a thread that sleeps in the call c, or outside of any call.
func toleranceOf(c procfs.Call) tolerance {
	receivesAnyLength := c.NR == abi.SysRecvmsg && c.Args[2]&syscall.MSG_WAITALL == 0
	if c.NR == abi.NoCall || receivesAnyLength || slices.Contains(continued, c.NR) {
		return tolerates
	}
	return notices
}
