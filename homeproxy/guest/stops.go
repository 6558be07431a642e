package guest

import (
	"errors"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/tracer"
)

// over reports whether err says that the thread has ended, or that Stop was called.
func over(err error) bool { return errors.Is(err, tracer.ErrGone) || errors.Is(err, tracer.ErrQuit) }

// queueTime is how long a thread that is in no call may be held to queue signals. The remaining
// signals wait for the next stop. So a flood of signals cannot keep the thread from its work, nor
// the guest from its move home.
const queueTime = 100 * time.Millisecond

// letGo releases a single held thread.
func (g *Guest) letGo(t *tracer.Thread) error {
	defer g.limitInjection(t.TID)()
	g.injecting(t.TID, true)
	err := t.PutBack()
	g.injecting(t.TID, false) // before the thread runs: its own calls must not count as injected
	return errors.Join(err, t.Release())
}

// borrowLocked waits for the right to trace the guest.
func (g *Guest) borrowLocked() bool {
	ended := func() bool { return g.ended }
	return g.machine.Borrow(func(free func() bool) bool { return g.awaitLocked(ended, free) })
}

func (g *Guest) borrow() bool {
	g.mu.Lock()
	defer g.unlock()
	return g.borrowLocked()
}

func (g *Guest) giveBack(ok bool) { g.Step(func(m *hostend.Machine) { m.Return(ok) }) }

func (g *Guest) open() (*tracer.Process, error) {
	p, err := tracer.OpenGuest(g.PID, g.code)
	if err == nil {
		p.Region, p.Quit = g.Region, g.stopped
	}
	return p, err
}

// heldLocked describes stopped threads for the machine.
func (g *Guest) heldLocked(ts ...*tracer.Thread) (all []hostend.Held) {
	for _, t := range ts {
		nr, anchored := uint32(t.Regs.OrigRAX), g.anchors.faults != nil
		// The filter may notify three calls of class Guest: see classifyLocked. With anchored memory it
		// may notify any. Only a futex wait can also get ERESTARTSYS from the call itself.
		local := homeproxy.Lookup(nr).Class == homeproxy.Guest && g.Den.Filter.Always(nr) && nr != abi.SysRtSigprocmask && nr != abi.SysRseq && nr != abi.SysSigaltstack &&
			(!anchored || homeproxy.WaitsAtFutex(nr, t.Regs.Args()))
		all = append(all, hostend.Held{TID: g.threads.onHost(t.TID).tid, Regs: &t.Regs, Mask: &t.Mask, Stashed: len(t.Stash) > 0,
			Local: local, Unseen: nr == abi.SysFutex && !anchored})
	}
	return all
}

// seize stops the thread with this host TID. The caller has the right to trace.
func (g *Guest) seize(p *tracer.Process, host int) (*tracer.Thread, error) {
	t, err := p.SeizeWith(host, func() error {
		g.Step(func(m *hostend.Machine) { m.Interrupted(g.threads.onHost(host).tid) })
		return nil
	})
	if err == nil {
		g.Step(func(m *hostend.Machine) { m.Stopped(g.heldLocked(t)[0]) })
	}
	return t, err
}

// whileStopped stops a thread, makes it queue the waiting signals, calls f and lets the thread go. c is the call
// that needs the stop. Without one, it gives up a thread that does not stop. It gives the right to trace back.
func (g *Guest) whileStopped(host int, c *hostend.Call, f func(*tracer.Thread) error) error {
	err := tracer.RunOften(func() error {
		p, err := g.open()
		if err != nil {
			return err
		}
		defer p.Close()
		p.Impatient = c == nil
		t, err := g.seize(p, host)
		if err != nil {
			return err
		}
		g.queue(c, t)
		return errors.Join(f(t), g.letGo(t))
	})
	g.giveBack(err == nil)
	return err
}

// With stops the thread with host TID host and calls f. The calls that f injects pass the guest's seccomp filter.
func (g *Guest) With(host int, f func(*tracer.Thread) error) error {
	if !g.borrow() {
		return tracer.ErrGone
	}
	return g.whileStopped(host, nil, func(t *tracer.Thread) error {
		g.injecting(host, true)
		defer g.limitInjection(host)()
		return f(t) // letGo clears the injecting flag
	})
}

// queue makes held threads queue the waiting signals. c is as for whileStopped.
func (g *Guest) queue(c *hostend.Call, ts ...*tracer.Thread) {
	g.Step(func(m *hostend.Machine) { m.TakeSignals(c) })
	for _, t := range ts {
		g.queueIn(t, c != nil)
	}
	g.Step(func(m *hostend.Machine) { m.EndSignals(g.heldLocked(ts...)) })
}

// queueIn does that for one thread. Unless all is set, it ends after queueTime.
func (g *Guest) queueIn(t *tracer.Thread, all bool) {
	var si abi.Siginfo
	var process bool
	var err error
	start := time.Now()
	next := func(m *hostend.Machine) (ok bool) {
		si, process, ok = m.NextSignal(g.heldLocked(t)[0], err == nil && (all || time.Since(start) < queueTime))
		g.threads.onHost(t.TID).injecting = ok
		return ok
	}
	if !g.Is(next) {
		return
	}
	defer kern.LiftLimit(g.PID, kern.LimitSigpending)() // home has accepted these signals
	for more := true; more; more = g.Is(next) {
		done := g.limitInjection(t.TID)
		err = t.QueueSignal(si, process)
		done()
		g.Step(func(m *hostend.Machine) { m.Queued(err == nil) })
	}
	if errors.Is(err, tracer.ErrSpoiled) {
		g.Spoiled(err)
	} else if err != nil && !over(err) {
		g.log.Error("cannot queue a signal in a guest; trying again", "process", g.Process, "err", err)
	}
}
