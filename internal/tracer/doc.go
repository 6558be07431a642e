// Package tracer stops processes with ptrace and makes them execute single system calls. Its one
// invariant: it undoes its own changes to a process. A released thread has its original registers,
// signal mask and pending signals, unless the caller has changed them explicitly.
//
// ptrace binds a tracee to one thread of the tracer. Run starts such a thread, and the functions of
// this package must be called on it. When the function given to Run returns, or the agent dies, the
// kernel releases all threads that are still held.
package tracer

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/stub"
)

// ErrGone says that the process, or a thread of it, has ended.
var ErrGone = errors.New("the process has ended")

// ErrQuit says that Process.Quit has ended the wait for a stop.
var ErrQuit = errors.New("the stop was cancelled")

// ErrNoStop says that a thread of an Impatient process has not stopped within StopTime.
var ErrNoStop = errors.New("it sleeps in the kernel and does not stop")

// With is Run for an f that needs the process pid open.
func With(pid int, code *stub.Code, f func(*Process) error) error {
	return Run(func() error {
		p, err := Open(pid, code)
		if err != nil {
			return err
		}
		defer p.Close()
		return f(p)
	})
}

// StopKind says why a thread stopped.
type StopKind uint8

// The kinds of stop.
const (
	Exited      StopKind = iota + 1 // the thread has exited
	Killed                          // a signal has killed the thread
	SignalStop                      // the thread is about to receive Stop.Signal
	Interrupted                     // PTRACE_INTERRUPT has stopped the thread
	GroupStop                       // Stop.Signal has stopped the whole process
	Event                           // a ptrace event: fork, clone, exec or exit
	SyscallStop                     // the thread is at the entry or exit of a system call
)

// Stop is a state change of a thread, as wait4 reports it.
type Stop struct {
	TID    int
	Kind   StopKind
	Signal int
	Event  int
	Status int
}

func (s Stop) String() string {
	switch s.Kind {
	case Exited:
		return fmt.Sprintf("%d exited with %d", s.TID, s.Status>>8&0xff)
	case Killed:
		return fmt.Sprintf("%d killed by signal %d", s.TID, s.Signal)
	case SignalStop:
		return fmt.Sprintf("%d in signal-delivery-stop for %d", s.TID, s.Signal)
	case Interrupted:
		return fmt.Sprintf("%d interrupted", s.TID)
	case GroupStop:
		return fmt.Sprintf("%d in group-stop by %d", s.TID, s.Signal)
	case SyscallStop:
		return fmt.Sprintf("%d in syscall-stop", s.TID)
	}
	return fmt.Sprintf("%d in event-stop %d", s.TID, s.Event)
}

func decode(tid, st int) Stop {
	s := Stop{TID: tid, Status: st, Signal: st >> 8 & 0xff, Event: st >> 16}
	switch {
	case st&0x7f == 0:
		s.Kind, s.Signal = Exited, 0
	case st&0xff != 0x7f:
		s.Kind, s.Signal = Killed, st&0x7f
	case s.Event == kern.EventStop && s.Signal == 5:
		s.Kind = Interrupted
	case s.Event == kern.EventStop:
		s.Kind = GroupStop
	case s.Event != 0:
		s.Kind = Event
	case s.Signal == 5|0x80:
		s.Kind = SyscallStop
	default:
		s.Kind = SignalStop
	}
	return s
}

// wait waits for the next stop of the thread. If quit is not nil, wait polls it, and returns
// ErrQuit as soon as quit returns true. A wait of more than StopTime is logged: see hurry.look.
//
// The kernel reports the exit of a thread-group leader only after the tracer has reaped all other
// threads. The caller is that tracer, so a blocking wait4 would never return. For this reason wait
// polls the leader of a process with several threads.
func (t *Thread) wait(quit func() bool) (Stop, error) { return t.waitBy(waitFor, quit) }

// waitBy is wait with waitFor or waitPassing.
func (t *Thread) waitBy(next func(tid, flags int) (Stop, error), quit func() bool) (Stop, error) {
	t.Proc.hurry.begin(t.TID)
	defer t.Proc.hurry.end()
	leads := t.TID == t.Proc.PID && !t.Proc.single
	if quit == nil && !leads {
		return next(t.TID, 0)
	}
	const first, longest = 16 * time.Microsecond, time.Millisecond // a shorter nap costs more than it lasts
	for pause := first; ; pause = min(2*pause, longest) {
		s, err := next(t.TID, kern.WNoHang)
		switch {
		case err != nil || s.TID != 0:
			return s, err
		case quit != nil && quit():
			return Stop{}, ErrQuit
		case leads && pause == longest && ended(t.TID):
			return Stop{}, fmt.Errorf("%w: leading thread %d has ended before others", ErrGone, t.TID)
		}
		kern.Nap(pause)
	}
}

// waitPassing is waitFor after PTRACE_INTERRUPT. If the thread has stopped for a signal first, it gets that
// signal, and is interrupted again. After wait4 only this agent would have the signal, and it may die.
// After a stop signal the result is a GroupStop, as if the signal had come before PTRACE_SEIZE.
func waitPassing(tid, flags int) (Stop, error) {
	for {
		changed, sig, err := kern.PeekStop(tid, flags)
		if err != nil || !changed {
			return Stop{}, gone(err)
		}
		if sig == 0 || sig > abi.NSig || slices.Contains(ownSignals, sig) {
			return waitFor(tid, flags)
		}
		if err := cmp.Or(kern.Interrupt(tid), kern.Cont(tid, sig)); err != nil && !kern.IsGone(err) {
			return Stop{}, err
		}
	}
}

// ownSignals may come from the tracer or from a fault, so the tracer must look at them.
var ownSignals = []int{abi.SIGTRAP, abi.SIGSEGV, abi.SIGBUS, abi.SIGILL, abi.SIGFPE}

// waitFor calls wait4 for tid. With WNoHang it returns a Stop without a TID if nothing has changed.
// It only peeks at a stop for SIGSTOP, so the kernel still delivers that signal if this agent dies.
func waitFor(tid, flags int) (Stop, error) {
	changed, sig, err := kern.PeekStop(tid, flags)
	if err != nil || !changed {
		return Stop{}, gone(err)
	}
	if sig == abi.SIGSTOP {
		return decode(tid, sig<<8|0x7f), nil
	}
	n, st, err := kern.Wait(tid, flags)
	if err != nil {
		return Stop{}, gone(err)
	}
	if n == 0 {
		return Stop{}, nil
	}
	s := decode(tid, st)
	if s.Kind == Exited || s.Kind == Killed {
		return s, fmt.Errorf("%w: %v", ErrGone, s)
	}
	return s, nil
}
