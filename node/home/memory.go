package home

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"mosix/homeproxy/shadow"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/migrator/pages"
	"mosix/migrator/thaw"
	"mosix/node/api"
)

// This file frees the memory of a shadow, and prepares it for a homecoming.

// arrivedLocked records that the guest runs and has its long lease, and frees the memory of the
// shadow. Without the long lease, the guest may still end when the short lease expires. In that
// case the process needs its memory to continue here.
func (a *away) arrivedLocked() {
	h := a.region.Header()
	if a.hasRun() && !a.presumed {
		return
	}
	a.presumed = false
	atomic.StoreUint64(&h.LeaseEnd, a.leaseEnd(a.h.Lease))
	atomic.StoreUint32(&h.State, stub.StateAway)
	if a.family.Members[0].Stopped {
		a.memory.CompareAndSwap(memoryHeld, memoryLater)
		return
	}
	a.giveBack(a.sh, memoryHeld)
}

// giveBack frees the memory of the shadow if a.memory is in the given state.
func (a *away) giveBack(sh *shadow.Shadow, from int32) {
	if !a.memory.CompareAndSwap(from, memoryGoing) {
		return
	}
	var common []mem.Range
	keep := image.Ranges(a.family.Members[0].Areas) // the pages are the copy, and only become inaccessible
	if !a.copies.valid() {
		common = commonPages(int(a.r.id.PID))
		keep = common
	}
	err := sh.GiveBack(&a.family.Members[0], thaw.Kept, keep, func() { a.memory.Store(memoryGone) })
	if err != nil {
		a.memory.CompareAndSwap(memoryGoing, memoryHeld)
	}
	if err == nil && len(common) > 0 {
		a.h.Spawn(func() { a.tend(common) })
	}
	if err != nil && !errors.Is(err, shadow.ErrBusy) {
		a.h.Log.Warn("cannot free the memory of a shadow", "process", a.r.id, "err", err)
	}
}

// commonPages lists the pages that the shadow still shares with other processes after a fork.
// Keeping them costs nothing. commonPages skips processes of more than 4 GiB: the scan would delay
// the guest's calls by over 0.1 s.
func commonPages(pid int) []mem.Range {
	const most = 4 << 30 / mem.PageSize
	if st, err := procfs.Default.Stat(pid); err != nil || st.RSSPages > most {
		return nil
	}
	common, _ := pages.Common(pid, nil) // an error means that the process has ended
	return pages.WorthKeeping(common)
}

// tendEvery is how often tend checks whether other processes still use the common pages.
const tendEvery = 5 * time.Second

// tend frees the common pages when no other process shares them, or when all processes that share
// them are away.
func (a *away) tend(common []mem.Range) {
	for len(common) > 0 && a.h.sleep(tendEvery, a.ended) {
		shared, err := pages.Common(int(a.r.id.PID), a.h.shadows())
		if err != nil {
			return
		}
		alone := mem.Subtract(common, pages.WorthKeeping(shared))
		if len(alone) > 0 && a.drop(func() []mem.Range { return alone }) {
			common = mem.Subtract(common, alone)
		}
	}
}

// drop frees the pages of the shadow that which returns. It returns false if the process is on its way
// home, or may have to continue here.
func (a *away) drop(which func() []mem.Range) bool {
	if a.h.beginTrip(a.r) != nil {
		return false
	}
	defer a.h.endTrip(a.r)
	done, ok := a.use()
	if !ok {
		return false
	}
	defer done()
	if !a.hasRun() || !a.memory.CompareAndSwap(memoryGone, memoryGoing) {
		return false
	}
	if err := a.shadow().Drop(which(), func() { a.memory.Store(memoryGone) }); err != nil {
		a.memory.Store(memoryGone)
		return false
	}
	return true
}

// shadows lists the processes of this node that are away.
func (h *Home) shadows() map[int]bool {
	out := map[int]bool{}
	for _, a := range h.aways() {
		out[int(a.r.id.PID)] = true
	}
	return out
}

// continued frees the memory of a shadow after SIGCONT, if a stop signal had prevented that. After
// a restart of the agent it does nothing, because the shadow may still hold a result for the host.
func (a *away) continued() {
	if a.memory.Load() == memoryLater {
		a.h.awaitTrip(a.r) // a homecoming must not write the pages now
		defer a.h.endTrip(a.r)
		a.giveBack(a.shadow(), memoryLater)
	}
}

// States of a shadow's memory.
const (
	memoryHeld  = 0 // not freed yet
	memoryGoing = 1
	memoryGone  = 2
	memoryKept  = 3 // will not be freed: the process is moving home
	memoryLater = 4 // freed when the stopped process is continued
)

// areasToClear returns the areas of the shadow that were not freed. They must be emptied before the
// guest's memory is written into them. After this call the process can continue only with the
// guest's memory.
func (a *away) areasToClear() []mem.Range {
	kept := func() bool {
		return a.memory.CompareAndSwap(memoryHeld, memoryKept) || a.memory.CompareAndSwap(memoryLater, memoryKept)
	}
	if !kept() {
		a.shadow().AwaitFreeing() // giveBack holds a.mu or has a trip until the shadow has begun
		kept()
	}
	if a.memory.Load() == memoryGone {
		return nil
	}
	h := a.region.Header()
	atomic.StoreUint64(&h.LeaseEnd, a.leaseEnd(a.h.Lease))
	atomic.StoreUint32(&h.State, stub.StateAway)
	var out []mem.Range
	for _, x := range a.family.Members[0].Areas {
		if !x.Shared && !thaw.Kept(x) {
			out = append(out, x.Range)
		}
	}
	return out
}

// fixed lists the areas whose content stays at home.
func (a *away) fixed() []mem.Range {
	var out []mem.Range
	for _, x := range a.family.Members[0].Areas {
		if x.StaysHome() {
			out = append(out, x.Range)
		}
	}
	return mem.Normalize(out)
}

// hadArea reports whether the process had an area that satisfies is when it left.
func (a *away) hadArea(is func(image.Area) bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.ContainsFunc(a.family.Members[0].Areas, is)
}

// Anchors lists the shared memory that a process has left at home.
func (h *Home) Anchors(p id.Process) (out []api.Anchor) {
	if a := h.find(p); a != nil {
		for _, x := range a.shadow().Anchors() {
			out = append(out, api.Anchor{Name: x.Name, Bytes: x.Len(), Touches: x.Touches})
		}
	}
	return out
}
