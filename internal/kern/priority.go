package kern

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// preferred has the settings of Prefer.
var preferred struct {
	mu       sync.Mutex
	nice     int
	slice    time.Duration // time slice of the threads; 0: the kernel's default
	session  bool          // the session's autogroup has the same nice value
	ordinary int           // number of OrdinaryPriority calls in effect
}

// shortSlice is the shortest time slice that the kernel allows. A thread that wakes up preempts a
// thread with a longer slice at once, instead of waiting for the end of that slice (sched(7)).
const shortSlice = 100 * time.Microsecond

// setSlice sets the nice value and the time slice of a thread; slice 0 is the kernel's default.
// Before Linux 6.12 it sets only the nice value.
func setSlice(tid, nice int, slice time.Duration) {
	const keepPolicy = 0x08 // SCHED_FLAG_KEEP_POLICY
	a := unix.SchedAttr{Size: unix.SizeofSchedAttr, Flags: keepPolicy, Nice: int32(nice), Runtime: uint64(slice)}
	_ = unix.SchedSetAttr(tid, &a, 0) // after a failure the thread only waits longer for a CPU
}

// Prefer sets the nice value of all threads of this program to n. If n is negative, they also get
// the shortest time slice. New threads inherit both settings. This shortens moves on a busy
// machine, where a process stays frozen while its agent waits for a processor.
func Prefer(n int) error {
	preferred.mu.Lock()
	defer preferred.mu.Unlock()
	es, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return err
	}
	slice := time.Duration(0)
	if n < 0 {
		slice = shortSlice
	}
	for _, e := range es {
		if tid, err := strconv.Atoi(e.Name()); err == nil {
			setSlice(tid, n, slice)
			if err := syscall.Setpriority(syscall.PRIO_PROCESS, tid, n); err != nil && err != syscall.ESRCH {
				return fmt.Errorf("set the nice value of thread %d to %d: %w", tid, n, err)
			}
		}
	}
	preferred.nice, preferred.slice = n, slice
	// With autogroup scheduling, nice values count only within a session, so the session needs the
	// value too. The agent may change the session only if it is the session leader.
	if sid, _, e := syscall.RawSyscall(syscall.SYS_GETSID, 0, 0, 0); e != 0 || int(sid) != os.Getpid() {
		return nil
	}
	err = setSessionNice(n)
	if os.IsNotExist(err) {
		return nil
	}
	preferred.session = err == nil
	return err
}

// CalmMonitor gives the monitor thread of the Go runtime a timer slack of 0.5 ms. While any goroutine
// runs, that thread wakes up every 70 µs, which takes a quarter of an agent's CPU time. The runtime
// starts it before all other threads. Threads that the monitor starts inherit the slack, so code that
// needs exact timeouts calls NapExactly. CalmMonitor needs CAP_SYS_NICE.
func CalmMonitor() error {
	dir, err := os.Open("/proc/self/task")
	if err != nil {
		return err
	}
	defer dir.Close()
	tids, err := dir.Readdirnames(2) // the kernel lists threads in the order of their creation
	if err != nil || len(tids) < 2 {
		return err
	}
	return os.WriteFile("/proc/"+tids[1]+"/timerslack_ns", []byte("500000"), 0)
}

func setSessionNice(n int) error {
	return os.WriteFile("/proc/self/autogroup", []byte(strconv.Itoa(n)), 0)
}

// OrdinaryPriority undoes Prefer for the calling goroutine and locks it to its OS thread, until it
// calls end. Use it for long work that is not urgent and must not delay other programs. With
// autogroup scheduling, the other threads of this program also lose their priority over other
// sessions until end is called. They keep their priority over the calling thread.
//
// On a machine with one processor OrdinaryPriority does nothing. Otherwise all goroutines would
// wait while this one waits for the processor, and other nodes would consider the agent dead.
func OrdinaryPriority() (end func()) {
	p := &preferred
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.nice == 0 || runtime.GOMAXPROCS(0) == 1 {
		return func() {}
	}
	runtime.LockOSThread()
	const thisThread = 0
	// Errors are ignored: the work is the same with any priority.
	setSlice(thisThread, 0, 0)
	_ = syscall.Setpriority(syscall.PRIO_PROCESS, thisThread, 0)
	if p.ordinary++; p.ordinary == 1 && p.session {
		_ = setSessionNice(0)
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.ordinary--; p.ordinary == 0 && p.session {
			_ = setSessionNice(p.nice)
		}
		setSlice(thisThread, p.nice, p.slice)
		_ = syscall.Setpriority(syscall.PRIO_PROCESS, thisThread, p.nice)
		runtime.UnlockOSThread()
	}
}

// Ordinary resets the nice value of the single-threaded process pid to 0, and its time slice to the
// default. It raises a negative oom_score_adj to 0. The agent may be protected from the OOM killer,
// but its guests must not be.
func Ordinary(pid int) error {
	path := fmt.Sprintf("/proc/%d/oom_score_adj", pid)
	b, err := os.ReadFile(path)
	if err == nil && bytes.HasPrefix(b, []byte("-")) {
		if err := os.WriteFile(path, []byte("0"), 0); err != nil {
			return err
		}
	}
	setSlice(pid, 0, 0)
	return syscall.Setpriority(syscall.PRIO_PROCESS, pid, 0)
}
