package guest

import (
	"errors"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
)

// kernel implements hostend.Process. Guest.mu is held during its methods.
type kernel struct{ *Guest }

func (g kernel) Now() int64        { return g.monotonic() }
func (g kernel) IsKilled() bool    { return g.killed.Load() }
func (g kernel) Start(work func()) { g.startLocked(work) }

func (g kernel) After(d time.Duration, event func()) {
	g.startAfter(d, func() { g.Step(func(*hostend.Machine) { event() }) })
}

func (g kernel) Signals(tid id.HomePID) hostend.SignalState {
	return g.signalsLocked(g.threads.of(tid).host)
}

func (g kernel) IsStopped() bool {
	st, err := procfs.Default.Stat(g.PID)
	return err == nil && st.State == 'T'
}

func (g kernel) Halt(yes bool) {
	sig := abi.SIGCONT
	if yes {
		sig = abi.SIGSTOP
		g.After(stopTakes, g.Sandbox.stopEachLocked)
	} else if st := g.signalsLocked(g.PID); (st.Caught|st.Blocked)&abi.SigBit(abi.SIGCONT) != 0 {
		g.startLocked(g.Sandbox.continueQuietly) // home forwards the shadow's SIGCONT, but a thawed shadow gets none
		return
	}
	if err := kern.Kill(g.PID, sig); err != nil && !kern.IsGone(err) {
		g.log.Warn("cannot stop or continue a guest", "process", g.Process, "err", err)
	}
}

func (g kernel) Decide(c *hostend.Call, plain bool) step {
	t := g.threads.of(c.TID)
	if g.machine.State(c.TID) == hostend.Parked {
		g.traffic.Waited += time.Since(t.call.started)
		g.noteTakenLocked(t.tid, &t.call.notif)
		t.call = &call{host: t.host, notif: t.call.notif, started: time.Now()}
	}
	t.call.Call = c
	return g.counted(g.decideLocked(t.call, plain))
}

func (g kernel) Sending(x *hostend.Call) {
	c := g.threads.of(x.TID).call
	c.ticket, c.started = g.table.Sent(c.TID, &c.Request, now()), time.Now()
	if c.Nr != abi.SysClockGettime { // clock_gettime only reads the CPU time
		g.used.calls++
	}
	g.traffic.Calls++
	g.traffic.count(c.Request.In)
	g.noteLocked(c)
}

func (g kernel) Received(x *hostend.Call, res homeproxy.Result) {
	c, name := g.threads.of(x.TID).call, homeproxy.Lookup(x.Nr).Name
	g.table.Result(c.ticket, c.Request, res, now())
	if g.traffic.count(res.Out); res.Took > 0 {
		g.traffic.Waited += max(0, time.Since(c.started)-res.Took)
	}
	if res.AtHome {
		g.counted(hostend.ComeHome(name))
	} else if g.OnCall != nil {
		g.OnCall(name, time.Since(c.started))
	}
}

func (g kernel) Continue(c *hostend.Call, res homeproxy.Result) step {
	return g.counted(g.resultLocked(g.threads.of(c.TID).call, res))
}

func (g kernel) Respond(c *hostend.Call, ret int64, here bool) {
	respond(g.listener, g.log, c.ID, ret, here)
	g.table.Push()
}

func (g kernel) Stop(tid id.HomePID, x *hostend.Call) {
	t, f := g.threads.of(tid), func(*tracer.Thread) error { return nil }
	if c := t.call; x != nil && c.atStop != nil {
		f = c.atStop
	} else if x != nil {
		f = func(t *tracer.Thread) error { return g.suspend(x, t) }
	}
	g.startLocked(func() {
		// EPERM: a debugger has the thread, or the tracer of its birth. The machine tries again.
		if err := g.whileStopped(t.host, x, f); err != nil && !over(err) && !errors.Is(err, kern.EPERM) {
			g.log.Error("cannot stop a guest's thread; its signals wait", "process", g.Process, "thread", tid, "err", err)
		}
	})
}
