package guest

import (
	"fmt"
	"time"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// injectTime limits how long a thread of a guest may take for injected calls. They usually take
// microseconds. On a busy machine, or for a call that covers much memory, they may take seconds.
const injectTime = 30 * time.Second

// limitInjection ends the guest if calls that this agent injects into thread host take too long.
// The guest's other threads still run, and can change the code that makes the calls. This agent
// would then wait forever. The guest is spared if the thread is in a ptrace stop, where it waits
// for this agent. The caller calls done when the injected calls have ended.
func (g *Guest) limitInjection(host int) (done func()) {
	t := time.AfterFunc(injectTime, func() {
		for range 3 { // if the whole machine was stopped, the calls get time to end
			if !runs(g.PID, host) {
				return
			}
			time.Sleep(time.Second)
		}
		g.Spoiled(fmt.Errorf("an injected system call in thread %d does not return", host))
	})
	return func() { t.Stop() }
}

// Spoiled ends a guest into which this agent can no longer inject calls, and logs cause. No signal
// would reach such a guest, and it could never go home. Spoiled kills the keeper, and with it all
// guests of the den. Only a program that writes to the agent's pages in its address space gets into
// this state. Home learns of the guest's end in the usual way.
func (g *Guest) Spoiled(cause error) {
	g.log.Error("killing a guest: it has changed its region", "process", g.Process, "err", cause)
	if err := kern.Kill(g.Den.KeeperID, abi.SIGKILL); err != nil && !kern.IsGone(err) {
		g.log.Warn("cannot kill a guest", "process", g.Process, "err", err)
	}
}

// runs reports whether a thread exists and is not stopped by its tracer.
func runs(pid, tid int) bool {
	st, err := procfs.Default.TaskStat(pid, tid)
	return err == nil && st.State != 't' && st.State != 'Z' && st.State != 'X'
}

// flood is the number of calls in a floodWindow above which the agent pauses after each call of a
// guest. So a guest that makes many cheap calls cannot keep this agent from serving other guests. A
// forwarded call takes longer than the pause anyway.
const (
	flood       = 25000
	floodWindow = time.Second
	floodBreath = 100 * time.Microsecond
)

// meter counts the calls that arrive on one seccomp listener.
type meter struct {
	since time.Time
	calls int
}

// took counts a call at the time now, and returns the pause before the next call is received.
func (m *meter) took(now time.Time) time.Duration {
	if now.Sub(m.since) > floodWindow {
		m.since, m.calls = now, 0
	}
	if m.calls++; m.calls > flood {
		return floodBreath
	}
	return 0
}
