package guest

import (
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/keeper"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
)

// Sandbox has what is special about a guest from a container or a sandbox.
type Sandbox struct{ g *Guest }

// IsAlone reports whether the guest is the only one in its control groups.
func (b Sandbox) IsAlone() bool { return b.g.Den.alone(b.g) }

// forbidden returns the step for a call that the process's own filter does not allow. ok is false
// if it allows the call. Home's kernel kills, traps, logs and notifies.
func (b Sandbox) forbidden(call *kern.Notif) (s step, ok bool) {
	v := b.g.Den.Filter.Judge(uint32(call.Nr), call.Args)
	if v.Allows() {
		return s, false
	}
	// This agent would take EINTR and restart codes for an interruption.
	if n, fails := v.Errno(); fails && n != int(kern.EINTR) && !abi.IsRestart(-int64(n)) {
		return hostend.Answer(-int64(n)), true
	}
	return hostend.ComeHome(homeproxy.Lookup(uint32(call.Nr)).Name), true
}

// isInit reports whether the guest is PID 1 of its namespace.
func (b Sandbox) isInit() bool { return b.g.Leader == 1 }

// chooseNumber makes the kernel give the number pid to the next thread of the guest.
func (b Sandbox) chooseNumber(pid id.HomePID) error {
	if b.isInit() {
		return kern.InPIDNamespace(b.g.PID, func() error { return keeper.SetNextPID(pid) })
	}
	return b.g.Den.setNextPID(pid)
}

// stopTakes is how long a SIGSTOP may need to stop all threads.
const stopTakes = 30 * time.Millisecond

// stopEachLocked sends SIGSTOP to each thread that has not stopped. The kernel may have left that signal to a
// thread whose call waits in a frozen shadow.
func (b Sandbox) stopEachLocked() {
	g := b.g
	if !g.machine.IsHalted() || g.machine.IsFreezing() {
		return
	}
	tids, _ := procfs.Default.Tasks(g.PID) // none if the guest has ended
	for _, tid := range tids {
		if st, err := procfs.Default.TaskStatus(g.PID, tid); err == nil && (st.State == 'R' || st.State == 'S') {
			_ = kern.Tgkill(g.PID, tid, abi.SIGSTOP) // fails only if the thread has ended
		}
	}
}

// continueQuietly continues a stopped guest whose program would notice a SIGCONT. The signal goes to one
// thread, which is held, and takes it again.
func (b Sandbox) continueQuietly() {
	g := b.g
	err := g.With(g.PID, func(t *tracer.Thread) error {
		if err := kern.Tgkill(g.PID, t.TID, abi.SIGCONT); err != nil {
			return err
		}
		_, _, err := t.TakeSignal(abi.SIGCONT)
		return err
	})
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case over(err) || kern.IsGone(err) || g.machine.IsFreezing():
	case g.machine.IsHalted(): // the shadow was stopped again
		kernel{g}.Halt(true)
	case err != nil:
		g.log.Warn("cannot continue a guest; trying again", "process", g.Process, "err", err)
		g.startAfter(time.Second, b.continueQuietly)
	}
}
