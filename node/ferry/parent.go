package ferry

import (
	"errors"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/seccomp"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/freeze"
	"mosix/migrator/thaw"
)

// ErrBusy means that a process could notice a stop at this moment.
var ErrBusy = errors.New("the process has several threads, or does not wait for a child")

const sysWaitid = 247

// AwaitsChild reports whether process pid has one thread, which sleeps in wait4 or waitid. The
// kernel restarts these calls after a stop, and they have no timeout and no partial result.
func AwaitsChild(pid int) bool {
	st, err := procfs.Default.Stat(pid)
	return err == nil && st.State == 'S' && st.Threads == 1 && inWait(pid)
}

func inWait(pid int) bool {
	c, in, _ := tracer.InCall(pid, pid) // in is false after an error
	return in && isWait(c.NR)
}

func isWait(nr uint64) bool { return nr == abi.SysWait4 || nr == sysWaitid }

// CountChildren maps a page of counts (see package thaw) into process pid, which runs at home. With
// that page the process sees the CPU time that its children use on other nodes. CountChildren does
// nothing if the process has such a page or cannot use one, or if allowed returns false. It stops
// the process briefly, and returns ErrBusy unless AwaitsChild is true.
func CountChildren(pid int, code *stub.Code, allowed func() bool) error {
	return tracer.With(pid, code, func(p *tracer.Process) error {
		if thaw.HasCounts(pid) || !allowed() || !thaw.CanCount(p) {
			return nil
		}
		if !AwaitsChild(pid) {
			return ErrBusy
		}
		// From PTRACE_SEIZE on, the signal that ends the wait also stops the thread, even an ignored
		// SIGCHLD. So the thread cannot enter another call between the next look and the stop. If
		// it has left the wait before, the end of the tracer's thread detaches it without a stop.
		if err := kern.Seize(pid, 0); err != nil {
			return err
		}
		if !inWait(pid) {
			return ErrBusy
		}
		if err := kern.Interrupt(pid); err != nil {
			return err
		}
		p.Unattended, p.Impatient = true, true
		t, err := p.Adopt(pid)
		if err != nil {
			return err
		}
		freeze.Mend(p, nil)
		if kern.Dispatches(pid) { // a reason against a move that only a stop shows
			return nil
		}
		if !t.Allows(seccomp.Needed...) { // the page makes some of these calls
			return nil
		}
		if !isWait(t.Regs.OrigRAX) || kern.Threads(pid) != 1 { // it blocks SIGCHLD, and has run on
			return errors.Join(ErrBusy, freeze.CarryOn(p), t.Release())
		}
		return errors.Join(thaw.CountChildren(p), t.Release())
	})
}
