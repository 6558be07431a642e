package home

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/wire"
	"mosix/migrator/stay"
	"mosix/migrator/thaw"
	"mosix/node/api"
)

// This file moves copies to the disk when this node is short of memory. Without mosix their processes
// would take that memory too, but the kernel would soon kill some process.

const (
	leastSpill = 4 << 20  // bytes of memory that are worth a use of the disk
	spillStep  = 64 << 20 // bytes that are written before their memory is freed
	spillRound = 64 << 20 // bytes that are freed before the next measurement
)

// diskOf returns the directory for the copy of a process that has left with this epoch.
func (h *Home) diskOf(p id.Process, epoch id.Epoch) string {
	return filepath.Join(h.CopyDir, fmt.Sprintf("%d-%d-%d", p.PID, p.Start, epoch))
}

// SweepCopies deletes the copies on disk whose processes have ended without an agent. It must follow Adopt.
func (h *Home) SweepCopies() {
	entries, _ := os.ReadDir(h.CopyDir) // most nodes never need it
	for _, e := range entries {
		var p id.Process
		if _, err := fmt.Sscanf(e.Name(), "%d-%d-", &p.PID, &p.Start); err != nil || IsAlive(p) {
			continue
		}
		if err := os.RemoveAll(filepath.Join(h.CopyDir, e.Name())); err != nil {
			h.Log.Warn("cannot delete the copy of a process that has ended", "err", err)
		}
	}
}

// HasCopiesOnDisk reports whether a process needs memory to come home, although it is protected.
func (h *Home) HasCopiesOnDisk() bool { return h.onDisk.Load() }

// tendCopies counts the copies, frees their spare memory, and begins to move them to the disk if memory is short.
// They also make room for a process that waits for memory.
func (h *Home) tendCopies() {
	all := slices.DeleteFunc(h.aways(), func(a *away) bool { return !a.view().Protected })
	h.protected.Store(int32(len(all)))
	h.onDisk.Store(slices.ContainsFunc(all, func(a *away) bool { _, bytes := a.copies.store.Bytes(); return bytes > 0 }))
	short := h.Short() || h.WantedMemory() > 0
	for _, a := range all {
		if done, ok := a.use(); ok {
			a.cool(short)
			done()
		}
	}
	if short && len(all) > 0 && h.spilling.CompareAndSwap(false, true) {
		h.Spawn(func() {
			defer h.spilling.Store(false)
			h.spillLargest(all)
		})
	}
}

// spillLargest frees the memory of the largest copies that can give some up, until that makes spillRound.
func (h *Home) spillLargest(all []*away) {
	sizes := map[*away]uint64{}
	for _, a := range all {
		overlay, _ := a.copies.store.Bytes()
		sizes[a] = a.shadowBytes() + overlay
	}
	slices.SortFunc(all, func(a, b *away) int { return cmp.Compare(sizes[b], sizes[a]) })
	var freed uint64
	for _, a := range all {
		if sizes[a] < leastSpill || freed >= spillRound {
			return
		}
		if a.relieve() {
			freed += sizes[a]
		}
	}
}

// relieve moves the copy to the disk, and reports whether that frees memory. A process that has lost its host
// keeps its copy where it is. So does every process if the disk is full.
func (a *away) relieve() bool {
	done, ok := a.use()
	if !ok {
		return false
	}
	defer done()
	if a.view().TakeoverDue {
		return false
	}
	freed, err := a.spill()
	if err != nil {
		a.h.Log.Debug("the copy of a process stays in memory", "process", a.r.id, "err", err)
	}
	return freed >= leastSpill
}

// refuseCopyLater answers the copy with this number, which the disk has not taken. The host sends the next copy only
// after that, so the answer waits for room. wanted is in bytes of disk.
func (a *away) refuseCopyLater(out *toHost, number uint64, wanted int64) {
	for a.h.sleep(time.Second, a.ended) {
		if a.tryRefusingCopy(out, number, wanted) {
			return
		}
	}
}

// tryRefusingCopy is one attempt of refuseCopyLater. It reports whether the wait is over.
func (a *away) tryRefusingCopy(out *toHost, number uint64, wanted int64) (over bool) {
	done, ok := a.use()
	if !ok {
		return true
	}
	defer done()
	k := &a.copies
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.wanted == 0 || k.number != number || !a.view().TakesCopies { // the host has given that copy up
		return true
	}
	size := a.lastTraffic().Resident
	need := a.need(a.growth(size))
	refusal := a.step(stay.CopyGrows{Need: need, DiskFull: true})
	switch {
	case refusal == nil:
		k.reserved = size
		k.store.AvoidDisk()
	case k.store.CheckDisk(wanted) == nil:
	default:
		if need.Urgent { // its handler would wait for the copy
			a.callHomeOnce(image.Refusal{What: "signal", Evidence: "its home has no room for a copy"})
		}
		return false
	}
	out.post(wire.Copied, wire.Encode(wire.CopiedBody{Number: number}))
	return true
}

// spill moves the copy to the disk, and returns how much memory that has freed. The shadow can free its
// pages only while one of its threads is not in a call.
func (a *away) spill() (freed uint64, err error) {
	st := a.copies.store
	_, before := st.Bytes()
	overlay, err := st.ToDisk()
	if err == nil {
		err = st.Spill(overlay)
	}
	var own []mem.Range
	if err == nil {
		own, err = a.sparePages()
	}
	if err != nil {
		return 0, err
	}
	for freed = mem.Bytes(overlay); len(own) > 0 && a.h.Context.Err() == nil; {
		step := firstBytes(own, spillStep)
		if err := st.Spill(step); err != nil {
			return freed, err
		}
		if err := a.step(stay.HidePages{}); err == nil {
			a.freeMemory(true)
		}
		a.shadow().AwaitFreeing()
		if !a.drop(func() []mem.Range { return st.Spare(step) }) {
			break
		}
		freed, own = freed+mem.Bytes(step), mem.Subtract(own, step)
	}
	if _, after := st.Bytes(); before == 0 && after > 0 {
		a.h.Log.Info("the copy of a process moves to the disk", "process", a.r.id)
		a.h.Event(api.Event{Kind: api.EventHost, PID: a.r.id.PID, Home: a.h.Node, To: a.where,
			Text: fmt.Sprintf("%s is short of memory, and keeps the copy of %s on its disk", a.h.Node, a.r.id)})
	}
	return freed, nil
}

// sparePages lists the shadow's private pages that it has only for the copy.
func (a *away) sparePages() ([]mem.Range, error) {
	known, err := thaw.Known(int(a.r.id.PID), a.region)
	a.mu.Lock()
	defer a.mu.Unlock()
	m := &a.family.Members[0]
	kept := image.Ranges(slices.DeleteFunc(slices.Clone(m.Areas), func(x image.Area) bool { return !thaw.Kept(x) }))
	return mem.Subtract(known.Pages, mem.Normalize(append(kept, m.Layout.Arguments()))), err
}

// firstBytes returns the beginning of rs with at most n bytes.
func firstBytes(rs []mem.Range, n uint64) (first []mem.Range) {
	for _, r := range rs {
		if n == 0 {
			break
		}
		r.End = r.Start + mem.Addr(min(r.Len(), n))
		first, n = append(first, r), n-r.Len()
	}
	return first
}

// shadowBytes returns the memory of the shadow that no file backs.
func (a *away) shadowBytes() uint64 {
	st, _ := procfs.Default.Status(int(a.r.id.PID)) // a process that has ended has none
	return st.VMRSSBytes - st.RSSFileBytes
}

// onlyOnDisk returns how many bytes of the copy a takeover must add to the shadow. An earlier attempt
// may have added some.
func (a *away) onlyOnDisk() uint64 {
	_, all := a.copies.store.Bytes()
	if all == 0 {
		return 0
	}
	known, _ := thaw.Known(int(a.r.id.PID), a.region) // a process that has ended has no pages
	return a.copies.store.OnlyOnDisk(known.Pages)
}
