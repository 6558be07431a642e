package home

import (
	"encoding/binary"
	"fmt"
	"os"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/shadow"
	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/migrator"
	"mosix/migrator/freeze"
	"mosix/migrator/thaw"
)

// A child that a shadow has created must become a shadow of its own: it is settled. The host creates
// the child's guest at the same time. Until the child is settled, its Attach frame and all calls of
// its parent wait.

// Fault points before and after a new process is settled. At both, its host has been told of it.
var (
	BeforeSettle = fault.Register("home-before-settle")
	AfterSettle  = fault.Register("home-after-settle")
)

// AtBirth is the fault point at which a new process exists at home and its host does not know it
// yet.
var AtBirth = fault.Register("home-after-birth")

// birthTime limits the wait for a child that is being settled. That takes milliseconds.
const birthTime = 5 * time.Second

// birth is a child that is being settled.
type birth struct {
	parent *away
	done   chan struct{}
}

// beginBirth records that a settles its child p, until end is called. end is nil if p is already
// being settled.
func (a *away) beginBirth(p id.Process) (end func()) {
	h := a.h
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.births[p] != nil {
		return nil
	}
	b := &birth{a, make(chan struct{})}
	h.births[p] = b
	a.births.Add(1)
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.births, p)
		a.births.Add(-1)
		close(b.done)
	}
}

// awaitBirths waits until the children for which match is true are settled. It returns false if that
// takes longer than birthTime.
func (h *Home) awaitBirths(match func(id.Process, *birth) bool) bool {
	var all []*birth
	h.mu.Lock()
	for p, b := range h.births {
		if match(p, b) {
			all = append(all, b)
		}
	}
	h.mu.Unlock()
	late := time.Now().Add(birthTime)
	for _, b := range all {
		select {
		case <-b.done:
		case <-time.After(time.Until(late)):
			return false
		}
	}
	return true
}

// findSettled is like find, but first waits until p is settled. late says that this takes longer than
// birthTime.
func (h *Home) findSettled(p id.Process) (a *away, late bool) {
	if !h.awaitBirths(func(child id.Process, _ *birth) bool { return child == p }) {
		return nil, true
	}
	return h.find(p), false
}

// awaitChildren waits until the children of a are settled. Before that, a signal for a child would
// be recorded in the region of its parent.
func (a *away) awaitChildren() {
	if a.births.Load() > 0 {
		a.h.awaitBirths(func(_ id.Process, b *birth) bool { return b.parent == a })
	}
}

// adoptChild implements shadow.Born.
func (a *away) adoptChild(pid, slot int, tell func(homeproxy.Blob)) error {
	start, err := freeze.StartTime(pid)
	if err != nil {
		return err
	}
	p := id.Process{Home: a.h.Node, PID: id.HomePID(pid), Start: start}
	about := homeproxy.Blob{Data: binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, p.Start), freeze.FirstEpoch)}
	known, _ := a.h.findSettled(p)
	if known != nil && a.mayHaveCreated(known) { // the host has repeated its request
		tell(about)
		return nil
	}
	// The PID comes from the region, into which the user can write anything.
	if known != nil || !mapsRegion(pid, a.region) {
		return fmt.Errorf("process %d is not a new child of %v", pid, a.r.id)
	}
	end := a.beginBirth(p)
	if end == nil {
		return fmt.Errorf("the new process %d does not stop", pid)
	}
	defer end()
	return a.settle(pid, slot, func() error {
		if err := AtBirth.Hit(); err != nil {
			return err
		}
		tell(about)
		return BeforeSettle.Hit()
	})
}

var _ shadow.Born = (*away)(nil).adoptChild

// mayHaveCreated reports whether x can be a child that a has just created: it has never moved, and has
// no other rights. The parent may have called setuid since it left.
func (a *away) mayHaveCreated(x *away) bool {
	now, err := procfs.Default.Status(int(a.r.id.PID))
	sameUser := x.uid == a.uid || err == nil && x.uid == now.UID.Effective
	return x.epoch == freeze.FirstEpoch && x.where == a.where && sameUser && (a.privileged || !x.privileged)
}

// mapsRegion reports whether process pid has the region g in its memory.
func mapsRegion(pid int, g *region.Region) bool {
	code := g.Range()
	code.End = code.Start + stub.CodeSize
	theirs, err := os.Stat(procfs.Default.MapFile(pid, code))
	ours, err2 := g.File.Stat()
	return err == nil && err2 == nil && os.SameFile(theirs, ours)
}

// settle makes a shadow of the child pid, which waits in a slot of a's region. It calls begun as soon
// as the child no longer depends on the life of its parent. After an error the child is killed.
func (a *away) settle(pid, slot int, begun func() error) (err error) {
	defer func() {
		if err != nil {
			_ = kern.Kill(pid, abi.SIGKILL) // it must not stay parked for ever
		}
	}()
	if slot <= 0 {
		return fmt.Errorf("the new process %d does not wait in a slot of its parent's region", pid)
	}
	done, ok := a.use()
	if !ok {
		return fmt.Errorf("%v is no longer away", a.r.id)
	}
	defer done()
	h := a.h
	b := freeze.Birth{PID: pid, Parent: a.region, Slot: slot, Actions: a.shadow().Actions(), Filters: a.filters, Home: h.Node, Peer: a.where, Lease: h.MoveLease + migrator.Margin, Code: h.Code}
	if err := begun(); err != nil {
		return err
	}
	f, g, err := b.Settle()
	if err != nil {
		return err
	}
	child, err := h.depart(h.record(f.Process), f, g, a.where, protection{why: whyParent})
	if err != nil {
		g.Close()
		return err
	}
	h.Watcher.Noted(f.Process, fmt.Sprintf("It started on %s, as a child of process %d.", a.where, a.r.id.PID))
	child.shadow().Inherit(&a.shadow().Copies)
	child.memory.Store(memoryGoing)
	if err := child.shadow().GiveBack(&f.Members[0], thaw.Kept, nil, func() { child.memory.Store(memoryGone) }); err != nil {
		child.memory.Store(memoryHeld)
	}
	return AfterSettle.Hit()
}

// Newborn is a child that waits in a slot of its parent's region, because an earlier agent has died
// during its birth.
type Newborn struct {
	Settled bool // the child is a shadow of its own, and is adopted like others

	pid    int
	parent id.Process
	slot   int
	shares bool // it still has its parent's region, and the parent may have ended
}

// Newborns finds such children among the native processes that have a region. The keys are their PIDs.
func Newborns(all []region.Found) map[int]Newborn {
	found, out := map[int]region.Found{}, map[int]Newborn{}
	for _, f := range all {
		found[f.PID] = f
	}
	for _, f := range all {
		h := f.Header()
		if h.State != stub.StateAway {
			continue
		}
		for i := 1; i < f.Slots; i++ {
			child, ok := found[int(f.Slot(i).TID)]
			if !ok || child.UID != f.UID {
				continue
			}
			own := child.Header()
			b := Newborn{Settled: int(own.PID) == child.PID && own.State == stub.StateAway, pid: child.PID, parent: id.Process{PID: id.HomePID(h.PID), Start: h.Start}, slot: i}
			b.shares = child.PID == f.PID && !b.Settled
			st, err := procfs.Default.Stat(child.PID)
			if _, seen := out[child.PID]; b.shares || !seen && err == nil && st.PPID == f.PID && int(h.PID) == f.PID {
				out[child.PID] = b
			}
		}
	}
	return out
}

// AdoptNewborn settles a child in the background, after its parent was adopted. Without its parent,
// a child that is not settled can never run, and is killed.
func (h *Home) AdoptNewborn(n Newborn) {
	n.parent.Home = h.Node
	a := h.find(n.parent)
	start, err := freeze.StartTime(n.pid)
	if err != nil {
		return // the child has ended
	}
	if a == nil || n.shares && !mapsRegion(n.pid, a.region) {
		if !n.Settled {
			h.Log.Warn("killing a new process: its parent and the earlier agent have ended during its birth", "process", n.parent, "child", n.pid)
			_ = kern.Kill(n.pid, abi.SIGKILL) // fails if it has just ended
		}
		return
	}
	end := a.beginBirth(id.Process{Home: h.Node, PID: id.HomePID(n.pid), Start: start})
	h.Spawn(func() {
		defer end()
		if !n.Settled {
			if err := a.settle(n.pid, n.slot, func() error { return nil }); err != nil {
				h.Log.Error("cannot make a shadow of a process whose birth an earlier agent has begun", "process", a.r.id, "child", n.pid, "err", err)
			}
		}
		if done, ok := a.use(); ok {
			defer done()
			a.shadow().FreeSlot(n.slot, n.pid)
		}
	})
}
