package guest

import (
	"errors"
	"fmt"

	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/tracer"
	"mosix/migrator/thaw"
)

// cloneLocked creates a thread: first at home, which assigns its TID, and then on this host. To create a
// process, the guest goes home.
func (g *Guest) cloneLocked(c *call, name string, args [6]uint64) step {
	wish, ok := g.wishOf(c.Nr, args)
	c.wish = &wish
	if tid := g.threads.of(c.TID).begun; ok && tid != 0 { // the call is repeated after a stop
		return hostend.Keep(func() { g.makeClone(c, tid) })
	}
	if !ok || int32(g.Den.Keeper.Keeper().LastPID) < 0 ||
		thaw.IsUnblocked(g.Region, c.host) { // the new thread would inherit a mask that lacks SIGILL
		return hostend.ComeHome(name)
	}
	if !g.machine.BeginBirth(c.Call) {
		return hostend.Park // the thread repeats the call after the stop, perhaps at home
	}
	if g.Den.unborn(c.TID) { // an earlier agent has sent the clone; home repeats its answer
		c.Seq = g.machine.Serial(c.TID, 0)
	}
	return hostend.Forward(wish.Request(g.signalsLocked(c.host).Blocked))
}

// wishOf reads the arguments of a clone. ok is false if nr is another call, or if the clone cannot
// be served here.
func (m *memory) wishOf(nr uint32, args [6]uint64) (w homeproxy.Clone, ok bool) {
	switch nr {
	case abi.SysClone3:
		w, ok = m.wishOfClone3(args)
	case abi.SysClone:
		w, ok = homeproxy.WishOfClone(args), true
	}
	return w, ok && w.Served()
}

func (m *memory) wishOfClone3(args [6]uint64) (homeproxy.Clone, bool) {
	if args[1] > mem.PageSize {
		return homeproxy.Clone{}, false
	}
	b := make([]byte, args[1])
	if n, err := m.ReadMemory(mem.Addr(args[0]), b); err != nil || n != len(b) {
		return homeproxy.Clone{}, false
	}
	return homeproxy.WishOfClone3(b)
}

// cloneResultLocked handles home's answer to a clone.
func (g *Guest) cloneResultLocked(c *call, res homeproxy.Result) step {
	if res.Ret > 0 {
		g.traffic.Births++
		tid := id.HomePID(res.Ret)
		g.threads.of(c.TID).begun = tid
		return hostend.Keep(func() { g.makeClone(c, tid) })
	}
	g.machine.EndBirth()
	g.Den.clearUnborn(c.TID)
	if res.Ret == homeproxy.Unserved {
		return hostend.ComeHome(homeproxy.Lookup(c.Nr).Name)
	}
	return hostend.Answer(res.Ret)
}

// makeClone creates the thread tid on this host, after home has created it.
func (g *Guest) makeClone(c *call, tid id.HomePID) {
	if !g.borrow() {
		return
	}
	defer g.giveBack(true)
	g.mu.Lock()
	there := c.Waits() && g.threads.of(c.TID).begun == tid
	g.mu.Unlock()
	if !there {
		return // the thread was stopped, and repeats the call
	}
	err := g.cloneStopped(c, tid)
	if errors.Is(err, errAskAgain) {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if t := g.threads.of(c.TID); t.begun == tid { // otherwise it has gone on, perhaps to its next clone
		t.begun = 0
	}
	g.machine.EndBirth()
	if err != nil {
		g.checkKilled() // chooseNumber fails in the PID namespace of an init that has ended
	}
	if err != nil && !over(err) && !g.killed.Load() && !g.ended && !g.Den.keeperGone() {
		g.log.Error("cannot create a guest's new thread on this host", "process", g.Process, "number", tid, "err", err)
		g.machine.Take(c.Call, hostend.Answer(-int64(kern.EAGAIN)))
	}
}

var errAskAgain = errors.New("the thread stopped outside of its clone call")

// cloneStopped stops the thread of c and makes it create the thread tid. The caller has the right to trace.
func (g *Guest) cloneStopped(c *call, tid id.HomePID) error {
	g.Den.birthMu.Lock()
	defer g.Den.birthMu.Unlock()
	if err := g.Sandbox.chooseNumber(tid); err != nil {
		return err
	}
	return tracer.Run(func() error {
		p, err := g.open()
		if err != nil {
			return err
		}
		defer p.Close()
		p.Options = kern.OptTraceClone | kern.OptTraceFork // the kernel reports a fork if the exit signal is SIGCHLD
		t, err := g.seize(p, c.host)
		if err != nil {
			return err
		}
		if t.Regs.OrigRAX == uint64(c.Nr) && int64(t.Regs.RAX) == -abi.ERestartNoInt && len(t.Stash) == 0 {
			if err = g.injectClone(c, p, t, tid); err != nil {
				no := -int64(kern.EAGAIN)
				t.Regs.RAX, t.Regs.OrigRAX = uint64(no), abi.NoCall
			}
			g.mu.Lock()
			g.threads.of(c.TID).begun = 0 // before the thread runs and can begin another clone
			g.mu.Unlock()
			g.queue(c.Call, t) // a signal that was sent during the call precedes its result
		} else {
			err = errAskAgain
		}
		return errors.Join(err, kern.SetOptions(t.TID, 0), g.letGo(t))
	})
}

// injectClone makes the held thread t create the thread tid. Afterwards t looks as if its own system
// call had done so.
func (g *Guest) injectClone(c *call, p *tracer.Process, t *tracer.Thread, tid id.HomePID) error {
	// The filter stays on, because other threads of the guest can change the code that makes the
	// call. Only a clone with these arguments passes.
	w := c.wish
	args := [5]uint64{w.Flags, w.Stack, w.ParentTID, w.ChildTID, w.TLS}
	g.mu.Lock()
	g.threads.onHost(t.TID).cloning = &args
	g.mu.Unlock()
	done := g.limitInjection(t.TID)
	ret, err := t.Call(abi.SysClone, args[:]...)
	done()
	g.mu.Lock()
	g.threads.onHost(t.TID).cloning = nil
	g.mu.Unlock()
	if err != nil {
		return err
	}
	if ret < 0 {
		return fmt.Errorf("clone with flags %#x: %w", w.Flags, kern.Errno(-ret))
	}
	host := p.NewTask
	n, err := p.Adopt(host)
	if err != nil {
		return err
	}
	if id.HomePID(ret) != tid {
		_ = kern.Kill(host, abi.SIGKILL)
		return fmt.Errorf("the kernel chose the TID %d instead of %d", ret, tid)
	}
	fs, gs := n.Regs.FSBase, n.Regs.GSBase
	n.Regs, n.Mask = t.Regs, t.Mask
	n.Regs.RAX, n.Regs.OrigRAX, n.Regs.FSBase, n.Regs.GSBase = 0, abi.NoCall, fs, gs
	if w.Stack != 0 {
		n.Regs.RSP = w.Stack
	}
	g.mu.Lock()
	g.threads.add(tid, host)
	g.machine.Add(tid)
	g.mu.Unlock()
	g.Den.addTask(host, g)
	t.Regs.RAX, t.Regs.OrigRAX = uint64(tid), abi.NoCall
	if err := kern.SetOptions(n.TID, 0); err != nil {
		return err
	}
	if err := t.PutBack(); err != nil {
		return err
	}
	g.Den.clearUnborn(c.TID)
	return n.Release()
}
