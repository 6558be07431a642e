package feature

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// Linux can lose the answer to a notified call. The fix is in 6.18, 6.12.53 and some other versions
// (upstream cce436aafc2a: "seccomp: Fix a race with WAIT_KILLABLE_RECV if the tracer replies too
// fast"). A signal wakes the thread, the agent answers, and only then does the thread take the
// filter's lock. The kernel treats the answered call as interruptible, and restarts it.

// seccompAnswers provokes the race described above, and checks whether the answer is lost.
func seccompAnswers() error { return answersAfterSignal(false) }

// errNoRace says that the race could not be provoked, because one of its steps took too long.
var errNoRace = errors.New("could not answer the call between the signal and the return of the process")

// answersAfterSignal answers a notified call after a signal has interrupted it, and checks whether
// the process gets the answer. If hold is true, it calls kern.NotifHold before the signal.
func answersAfterSignal(hold bool) error {
	for range 20 {
		err := withListener(abi.SeccompWaitKill, func(c *child, listener *os.File) error { return c.answerAfterSignal(listener, hold) })
		if !errors.Is(err, errNoRace) {
			return err
		}
	}
	return fmt.Errorf("%w: %w", ErrNotSupported, errNoRace) // assume that the kernel has the bug
}

// answerAfterSignal makes one attempt to provoke the race. A second process holds the filter's
// lock, so that first the answer and then the interrupted process queue up for that lock.
func (c *child) answerAfterSignal(listener *os.File, hold bool) error {
	const answer = 4711
	holder, _, err := c.clone(abi.CloneFiles, 0)
	if err != nil {
		return err
	}
	held, err := holder.notify(listener)
	if err != nil {
		return err
	}
	n, err := c.notify(listener)
	if err == nil && hold {
		err = kern.NotifHold(listener, n.ID)
	}
	if err != nil {
		return err
	}
	// The kernel holds the filter's lock while it installs a descriptor in a process. The
	// descriptor table of holder is shared, and too small for the new descriptor. So the kernel
	// replaces the table and waits until no processor uses the old one, which takes milliseconds.
	var most syscall.Rlimit // the child has inherited this program's hard limit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &most); err != nil {
		return err
	}
	kern.LiftLimit(holder.pid, syscall.RLIMIT_NOFILE)
	answering := newIoctl(func() error { return kern.NotifSend(listener, n.ID, answer, false) })
	defer answering.end()
	adding := newIoctl(func() error { return kern.NotifAddFD(listener, held.ID, listener, int(most.Max)-1) })
	defer adding.end()
	adding.begin()
	if !adding.until(func() bool { return state(holder.pid) != 'S' }) {
		return errNoRace
	}
	time.Sleep(100 * time.Microsecond) // give holder time to take the filter's lock
	answering.begin()
	if !answering.until(answering.waits) {
		return errNoRace
	}
	if err := kern.Kill(c.pid, int(syscall.SIGUSR1)); err != nil {
		return err
	}
	if !adding.until(func() bool { return state(c.pid) == 'D' }) {
		return errNoRace
	}
	if err := errors.Join(adding.end(), answering.end()); err != nil {
		return err
	}
	if sig, _, err := c.wait(); err != nil {
		return err
	} else if sig != syscall.SIGUSR1 {
		return fmt.Errorf("the process stopped with signal %d, want SIGUSR1", sig)
	}
	r, err := kern.GetRegs(c.pid)
	if err == nil && r.RAX != answer {
		return missing("after a signal a call returned %d instead of the answer %d", int64(r.RAX), answer)
	}
	return err
}

// call is an ioctl that another thread of this program makes.
type call struct {
	tid   int
	pause time.Duration // between two looks of until
	once  sync.Once
	start chan struct{}
	done  chan struct{}
	err   error
}

// newIoctl starts a thread that makes the call as soon as begin is called.
func newIoctl(f func() error) *call {
	c := &call{pause: 20 * time.Microsecond, start: make(chan struct{}), done: make(chan struct{})}
	tid := make(chan int)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer close(c.done)
		tid <- syscall.Gettid()
		<-c.start
		c.err = f()
	}()
	c.tid = <-tid
	return c
}

func (c *call) begin() { c.once.Do(func() { close(c.start) }) }

// end waits until the call has returned.
func (c *call) end() error {
	c.begin()
	<-c.done
	return c.err
}

// until waits until happens returns true. It returns false if the ioctl returns first.
func (c *call) until(happens func() bool) bool {
	for {
		seen := happens()
		select {
		case <-c.done:
			return false
		default:
		}
		if seen {
			return true
		}
		// On a slow machine the sleep is over before Go looks for other work. Go then prefers this
		// goroutine, and never preempts it, because it is locked to its thread. With one processor,
		// the ioctl would never begin.
		runtime.Gosched()
		time.Sleep(c.pause)
	}
}

// waits reports whether the thread sleeps in its ioctl.
func (c *call) waits() bool {
	s, err := procfs.Default.Syscall(os.Getpid(), c.tid)
	return err == nil && s.NR == syscall.SYS_IOCTL
}

// state returns the state letter from /proc/PID/stat, or 0 if the process has ended.
func state(pid int) byte {
	st, _ := procfs.Default.Stat(pid) // fails if the process has ended
	return st.State
}
