package guest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/thaw"
)

// Newborn is a process that a guest has created here. It runs when Begin is called.
type Newborn struct {
	Options
	Parent *Guest
}

// cloneLocked creates a thread or process: first at home, which assigns its TID, and then on this
// host.
func (g *Guest) cloneLocked(c *call, name string, args [6]uint64) step {
	if w := g.children.vforks[c.TID]; w != nil { // the thread repeats a vfork after a stop
		if w.call = c; !w.over {
			return hostend.Hold(nil) // until Parted is called
		}
		delete(g.children.vforks, c.TID)
		return hostend.Answer(int64(w.child))
	}
	wish, ok := g.wishOf(c.Nr, args)
	c.wish = &wish
	if b := g.children.atHome[c.TID]; b != nil { // the call is repeated after a stop; home has the child
		return hostend.Hold(func() { g.makeClone(c, b) })
	}
	// The shadow still has the anchored areas that the guest has unmapped, and a child would get them.
	shares := func() bool { return g.anchors.faults != nil || g.sharesMemory() }
	if !ok || int32(g.Den.Keeper.Keeper().LastPID) < 0 || !wish.Thread && shares() ||
		thaw.IsUnblocked(g.Region, c.host) { // the child would inherit a mask that lacks SIGILL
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
	case abi.SysClone, abi.SysFork, abi.SysVfork:
		w, ok = homeproxy.WishOfClone(nr, args), true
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

// sharesMemory reports whether the guest has writable shared memory. A child would share that
// memory, so the two could not run on different nodes.
func (g *Guest) sharesMemory() bool {
	shared := func(file string) bool {
		as, _, err := procfs.Default.Areas(g.PID, file, g.Region.Range())
		return err != nil || slices.ContainsFunc(as, func(a image.Area) bool { return a.Shared && !a.Fixed() })
	}
	return shared("maps") && shared("smaps") // smaps is slower, but shows which areas are read-only
}

// cloneResultLocked handles home's answer to a clone.
func (g *Guest) cloneResultLocked(c *call, res homeproxy.Result) step {
	if res.Ret > 0 {
		g.traffic.Births++
		b := &homeBirth{id.HomePID(res.Ret), res}
		g.children.atHome[c.TID] = b
		return hostend.Hold(func() { g.makeClone(c, b) })
	}
	g.machine.EndBirth()
	g.Den.clearUnborn(c.TID)
	if res.Ret == homeproxy.Unserved {
		return hostend.ComeHome(homeproxy.Lookup(c.Nr).Name)
	}
	return hostend.Answer(res.Ret)
}

// makeClone creates the thread or process b on this host, after home has created it.
func (g *Guest) makeClone(c *call, b *homeBirth) {
	if !g.borrow() {
		return
	}
	defer g.giveBack(true)
	g.mu.Lock()
	there := c.Waits() && g.children.atHome[c.TID] == b
	g.mu.Unlock()
	if !there {
		return // the thread was stopped, and repeats the call
	}
	err := g.cloneStopped(c, b)
	if errors.Is(err, errAskAgain) {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.children.finish(c.TID, b)
	g.machine.EndBirth()
	if err != nil && !over(err) {
		g.log.Error("cannot create a guest's new thread or process on this host", "process", g.Process, "number", b.pid, "err", err)
		g.machine.Take(c.Call, hostend.Answer(-int64(kern.EAGAIN)))
	}
}

var errAskAgain = errors.New("the thread stopped outside of its clone call")

// cloneStopped stops the thread of c and makes it create b. The caller has the right to trace.
func (g *Guest) cloneStopped(c *call, b *homeBirth) error {
	g.Den.birthMu.Lock()
	defer g.Den.birthMu.Unlock()
	if err := g.Sandbox.chooseNumber(b.pid); err != nil {
		return err
	}
	return tracer.Run(func() error {
		p, err := g.open()
		if err != nil {
			return err
		}
		defer p.Close()
		p.Options = kern.OptTraceClone | kern.OptTraceFork | kern.OptTraceVfork
		t, err := g.seize(p, c.host)
		if err != nil {
			return err
		}
		if t.Regs.OrigRAX == uint64(c.Nr) && int64(t.Regs.RAX) == -abi.ERestartNoInt && len(t.Stash) == 0 {
			if err = g.injectClone(c, p, t, b); err != nil {
				no := -int64(kern.EAGAIN)
				t.Regs.RAX, t.Regs.OrigRAX = uint64(no), abi.NoCall
			}
			g.mu.Lock()
			delete(g.children.atHome, c.TID) // before the thread runs and can begin another clone
			g.mu.Unlock()
		} else {
			err = errAskAgain
		}
		return errors.Join(err, kern.SetOptions(t.TID, 0), g.letGo(t))
	})
}

// injectClone makes the held thread t create b. Afterwards t looks as if its own system call had
// created b.
func (g *Guest) injectClone(c *call, p *tracer.Process, t *tracer.Thread, b *homeBirth) error {
	pid := b.pid
	// The filter stays on, because other threads of the guest can change the code that makes the
	// call. Only a clone with these arguments passes.
	w := c.wish
	args := [5]uint64{w.GuestFlags() &^ abi.CloneVfork, w.Stack, w.ParentTID, w.ChildTID, w.TLS}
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
		return fmt.Errorf("clone with flags %#x: %w", w.GuestFlags(), kern.Errno(-ret))
	}
	host := p.NewTask
	q := p
	if !w.Thread {
		if q, err = tracer.OpenGuest(host, g.code); err != nil {
			return err
		}
		defer q.Close()
	}
	n, err := q.Adopt(host)
	if err != nil {
		return err
	}
	if id.HomePID(ret) != pid {
		_ = kern.Kill(host, abi.SIGKILL)
		return fmt.Errorf("the kernel chose the PID %d instead of %d", ret, pid)
	}
	fs, gs := n.Regs.FSBase, n.Regs.GSBase
	n.Regs, n.Mask = t.Regs, t.Mask
	n.Regs.RAX, n.Regs.OrigRAX, n.Regs.FSBase, n.Regs.GSBase = 0, abi.NoCall, fs, gs
	if w.Stack != 0 {
		n.Regs.RSP = w.Stack
	}
	if w.Thread {
		g.mu.Lock()
		g.threads.add(pid, host)
		g.machine.Add(pid)
		g.mu.Unlock()
		g.Den.addTask(host, g)
	} else if err := g.addChild(c, p, q, n, b); err != nil {
		_ = kern.Kill(host, abi.SIGKILL)
		return err
	}
	t.Regs.RAX, t.Regs.OrigRAX = uint64(pid), abi.NoCall
	if w.Waiting {
		// The thread repeats the vfork, and waits in it until the child no longer uses its memory.
		t.Regs.RAX, t.Regs.OrigRAX = uint64(c.Nr), abi.NoCall
		t.Regs.RIP -= 2
	}
	if err := kern.SetOptions(n.TID, 0); err != nil {
		return err
	}
	if err := t.PutBack(); err != nil {
		return err
	}
	g.Den.clearUnborn(c.TID)
	return n.Release()
}

// addChild makes a Guest of the new process q. Its only thread n is held.
func (g *Guest) addChild(c *call, p, q *tracer.Process, n *tracer.Thread, b *homeBirth) error {
	if len(b.res.Out) != 1 || len(b.res.Out[0].Data) != 16 {
		return errors.New("home's answer lacks the description of the new process")
	}
	pid, about := b.pid, b.res.Out[0].Data
	o := Options{
		Process: id.Process{Home: g.Process.Home, PID: pid, Start: binary.LittleEndian.Uint64(about)}, Epoch: id.Epoch(binary.LittleEndian.Uint64(about[8:])),
		PID: q.PID, Den: g.Den, Listener: g.listener, Clocks: g.Clocks, Image: &image.Process{}, Log: g.log, Code: g.code, Spare: g.standIns.spare,
	}
	g.mu.Lock()
	cores := g.cores
	o.mapped = maps.Clone(g.mapped)
	g.mu.Unlock()
	if cores { // limits are inherited
		o.Image.Limits[kern.LimitCore][0] = 1
	}
	var shares uint32
	if c.wish.SharesMemory {
		var err error
		if o.Region, err = g.Region.Share(); err != nil {
			return err
		}
		shares = uint32(c.TID)
	} else {
		// The child's memory is a copy of its parent's, and may contain any code. The filter is off
		// during Replant. Replant executes one instruction at a time, so only this agent's calls
		// are made.
		if err := kern.SetOptions(n.TID, p.Options|kern.OptSuspendFilter); err != nil {
			return err
		}
		if err := errors.Join(q.Replant(n, g.Region), kern.SetOptions(n.TID, p.Options)); err != nil {
			return err
		}
		o.Region = q.Region
		h := o.Region.Header()
		h.State, h.RealOffset = stub.StateGuest, g.Region.Header().RealOffset
		h.Faulting, h.FaultActions = g.faulting.Load(), g.Region.Header().FaultActions
		*o.Region.Lacking() = *g.Region.Lacking()
		line, _ := g.line()
		h.ClockCount, h.Clock[0] = 0, line
	}
	var err error
	if o.Entry, err = g.Den.addMember(stub.Member{PID: uint32(pid), Deadline: g.Deadline(), Start: o.Process.Start, Epoch: uint64(o.Epoch),
		Base: uint64(g.Region.Base), Shares: shares, Listener: g.member().Listener, UID: g.member().UID}); err != nil {
		return err
	}
	if err := g.link.Born(Newborn{Options: o, Parent: g}); err != nil {
		return err
	}
	if c.wish.Waiting {
		g.mu.Lock()
		g.children.vforks[c.TID] = &vforkWait{child: pid}
		g.mu.Unlock()
	}
	return nil
}

// Parted tells the guest that child no longer uses its memory.
func (g *Guest) Parted(child id.HomePID) {
	g.mu.Lock()
	defer g.unlock()
	for tid, w := range g.children.vforks {
		if w.child != child || w.over {
			continue
		}
		w.over = true
		g.Den.parted(tid)
		if c := w.call; c != nil && c.Waits() {
			delete(g.children.vforks, tid)
			g.machine.Take(c.Call, hostend.Answer(int64(child)))
		}
	}
}

// Borrows reports whether the guest uses its parent's memory, as after vfork.
func (g *Guest) Borrows() bool { return atomic.LoadUint32(&g.member().Shares) != 0 }

// parted records in the keeper's table that no child uses the memory of thread tid any more.
func (d *Den) parted(tid id.HomePID) {
	k := d.Keeper.Keeper()
	for i := range int(min(k.Count, stub.MaxMembers)) {
		if m := d.Keeper.Member(i); m.Shares == uint32(tid) {
			m.Shares = 0
		}
	}
}

// findVforksLocked finds the children that use this guest's memory. It reads the keeper's table, which an
// earlier agent has filled.
func (g *Guest) findVforksLocked() {
	k := g.Den.Keeper.Keeper()
	for i := range int(min(k.Count, stub.MaxMembers)) {
		m := g.Den.Keeper.Member(i)
		if tid := id.HomePID(m.Shares); tid != 0 && g.threads.has(tid) {
			g.children.vforks[tid] = &vforkWait{child: id.HomePID(m.PID), over: atomic.LoadUint32(&m.Ended) != 0}
		}
	}
}

// Lends reports whether the process child uses the memory of this guest.
func (g *Guest) Lends(child id.HomePID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, w := range g.children.vforks {
		if w.child == child {
			return true
		}
	}
	return false
}

// Together reports whether the guest has arrived with others, as a family.
func (g *Guest) Together() bool { return g.member().Together != 0 }

// AwaitEnd waits at most for the duration d until the keeper has seen the end of this guest.
func (g *Guest) AwaitEnd(d time.Duration) {
	for late := time.Now().Add(d); atomic.LoadUint32(&g.member().Ended) == 0 && time.Now().Before(late); time.Sleep(200 * time.Microsecond) {
		if kern.IsGone(kern.Kill(g.Den.KeeperID, 0)) {
			return
		}
	}
}
