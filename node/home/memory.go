package home

import (
	"slices"
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/migrator/pages"
	"mosix/migrator/stay"
	"mosix/migrator/thaw"
	"mosix/node/api"
)

// This file frees the memory of a shadow, and prepares it for a homecoming.

// freeMemory performs FreeMemory.
func (a *away) freeMemory(hide bool) {
	var common []mem.Range
	keep := image.Ranges(a.image().Areas)
	if !hide {
		common = commonPages(int(a.r.id.PID))
		keep = common
	}
	err := a.shadow().GiveBack(a.image(), thaw.Kept, keep, a.noteFreed)
	a.noteFreeing(err)
	if err == nil && len(common) > 0 {
		a.h.Spawn(func() { a.tend(common) })
	}
}

// noteFreeing reports whether the shadow has taken the calls that free memory.
func (a *away) noteFreeing(busy error) {
	if busy != nil {
		a.note(stay.FreeingFailed{})
	} else {
		a.note(stay.FreeingBegan{})
	}
}

func (a *away) noteFreed() { a.note(stay.FreeingEnded{}) }

// awaitIdle performs AwaitIdle.
func (a *away) awaitIdle(pause time.Duration) {
	if !a.h.sleep(pause, a.ended) {
		return
	}
	if err := a.shadow().AwaitIdle(a.h.Context); err == nil {
		a.note(stay.ShadowIdle{})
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
	done, ok := a.use()
	if !ok {
		return false
	}
	defer done()
	if err := a.step(stay.DropPages{}); err != nil {
		return false
	}
	err := a.shadow().Drop(which(), a.noteFreed)
	a.noteFreeing(err)
	return err == nil
}

// shadows lists the processes of this node that are away.
func (h *Home) shadows() map[int]bool {
	out := map[int]bool{}
	for _, a := range h.aways() {
		out[int(a.r.id.PID)] = true
	}
	return out
}

// ownAreas lists the areas that freeMemory frees.
func (a *away) ownAreas() []mem.Range {
	var out []mem.Range
	for _, x := range a.image().Areas {
		if !x.Shared && !thaw.Kept(x) {
			out = append(out, x.Range)
		}
	}
	return out
}

// fixed lists the areas whose content stays at home.
func (a *away) fixed() []mem.Range {
	var out []mem.Range
	for _, x := range a.image().Areas {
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
