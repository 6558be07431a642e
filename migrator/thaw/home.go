package thaw

import (
	"fmt"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/pages"
)

// homeLayout changes the areas of a stopped shadow to those of an image. Memory that has not
// changed stays. Missing anonymous memory is mapped. A missing file mapping is copied by mremap
// from another area that maps the same part of the file. Such an area always exists, because a
// shadow keeps its file mappings.
type homeLayout struct {
	p     *tracer.Process
	l     *tracer.Thread
	shelf *pages.Shelf

	cur    []image.Area
	stage  []stub.Call // calls that copy file mappings to the addresses at room
	place  []stub.Call // calls that create the areas
	advice []stub.Call
	last   []stub.Call // calls that protect shared areas, after their pages are written
	room   mem.Addr    // next free address for temporary copies of file mappings
	locked []mem.Range
}

// layOut changes the shadow's areas to want. It saves private pages that the change would discard
// in h.shelf.
func (h *homeLayout) layOut(want []image.Area, known Memory) error {
	var err error
	if h.cur, err = areasOf(h.p); err != nil {
		return err
	}
	if err := unguard(h.l, h.cur, known.guards); err != nil {
		return err
	}
	image.Advise(h.cur, known.areas)
	for _, a := range h.cur {
		if a.Advice.Has(image.Locked) {
			h.locked = append(h.locked, a.Range)
		}
	}
	h.room = h.gap(want)
	for _, p := range pieces(h.cur, want) {
		var err error
		switch {
		case p.stays():
			h.keep(&p)
		case p.File:
			err = h.copyObject(&p)
		case p.cur == nil && p.GrowsDown && h.grow(&p):
		default:
			if p.cur != nil {
				err = h.save(*p.cur, p.Range)
			}
			h.place = append(h.place, mapCall(p.Area, p.Prot))
			h.advice = append(h.advice, adviceCalls(p.Range, image.AdviceKnown, p.Advice)...)
		}
		if err != nil {
			return err
		}
	}
	calls := append(h.stage, unmapCalls(h.cur, want)...)
	calls = append(calls, portions(h.place)...)
	out, err := h.l.Batch(calls)
	if err != nil {
		return err
	}
	for i, ret := range out {
		if abi.IsErr(ret) && calls[i].Nr != abi.SysAccess {
			return fmt.Errorf("system call %d(%#x, %d): %w", calls[i].Nr, calls[i].Args[0], calls[i].Args[1], explainErrno(calls[i], kern.Errno(-ret)))
		}
	}
	// Errors of madvise are ignored: advice that this kernel lacks had no effect before the move
	// either.
	_, err = h.l.Batch(h.advice)
	return err
}

// keep sets the protection and the advice of memory that stays.
func (h *homeLayout) keep(p *piece) {
	switch {
	case p.cur.Shared && !p.Writable() && !p.cur.Fixed():
		h.place = append(h.place, tracer.NewCall(abi.SysMprotect, uint64(p.Start), p.Len(), uint64(p.Prot|abi.ProtWrite)))
		h.last = append(h.last, tracer.NewCall(abi.SysMprotect, uint64(p.Start), p.Len(), uint64(p.Prot)))
	case p.cur.Prot != p.Prot:
		h.place = append(h.place, tracer.NewCall(abi.SysMprotect, uint64(p.Start), p.Len(), uint64(p.Prot)))
	}
	h.advice = append(h.advice, adviceCalls(p.Range, p.cur.Advice|image.AdviceKnown, p.Advice)...)
}

// copyObject maps the part of a file that p needs, by copying existing mappings of that file with
// mremap.
func (h *homeLayout) copyObject(p *piece) error {
	if p.cur != nil {
		if err := h.save(*p.cur, p.Range); err != nil {
			return err
		}
	}
	in := inObject(p.Area, p.Range)
	missing := []mem.Range{in}
	for i := range h.cur {
		c := &h.cur[i]
		if c.Object != p.Object || c.Shared != p.Shared {
			continue
		}
		have := inObject(*c, c.Range)
		if !have.Overlaps(in) {
			continue
		}
		for _, m := range missing {
			x := m.Intersect(have)
			if x.Len() == 0 {
				continue
			}
			src := mem.Range{Start: c.Start + (x.Start - have.Start), End: c.Start + (x.End - have.Start)}
			// Save the private pages of src, because mremap moves them to the copy.
			if err := h.save(*c, src); err != nil {
				return err
			}
			dst := mem.Range{Start: p.Start + (x.Start - in.Start), End: p.Start + (x.End - in.Start)}
			n := src.Len()
			h.stage = append(h.stage, tracer.NewCall(abi.SysMremap, uint64(src.Start), n, n, abi.MremapMayMove|abi.MremapFixed|abi.MremapDontUnmap, uint64(h.room)))
			h.place = append(h.place, tracer.NewCall(abi.SysMremap, uint64(h.room), n, n, abi.MremapMayMove|abi.MremapFixed, uint64(dst.Start)))
			h.place = append(h.place, zapCalls([]mem.Range{dst})...)
			prot := p.Prot
			if p.Shared && !p.Writable() && !c.Fixed() {
				prot |= abi.ProtWrite
				h.last = append(h.last, tracer.NewCall(abi.SysMprotect, uint64(dst.Start), n, uint64(p.Prot)))
			}
			h.place = append(h.place, tracer.NewCall(abi.SysMprotect, uint64(dst.Start), n, uint64(prot)))
			h.advice = append(h.advice, adviceCalls(dst, c.Advice|image.AdviceKnown, p.Advice)...)
			h.room += mem.Addr(n)
		}
		missing = mem.Subtract(missing, []mem.Range{have})
	}
	if len(missing) > 0 {
		return fmt.Errorf("the guest maps a file at %v, and its shadow lacks %v of that file", p.Range, missing)
	}
	return nil
}

// grow extends a stack downward by accessing its new lowest address, and reports whether that is
// possible. A part that is added by mmap would remain a separate area.
func (h *homeLayout) grow(p *piece) bool {
	for _, c := range h.cur { // the kernel keeps stackGap free below a stack
		if c.End <= p.Start && p.Start-c.End < stackGap {
			return false
		}
	}
	above := image.Find(h.cur, p.End)
	if above == nil || above.Start != p.End || !above.GrowsDown || above.File {
		return false
	}
	if limits, err := procfs.Default.Limits(h.p.PID); err != nil || p.Len()+above.Len() > limits[kern.LimitStack].Soft {
		return false // the guest has lowered its limit
	}
	// access(2) reads its path from this address, which makes the kernel grow the stack.
	h.place = append(h.place, tracer.NewCall(abi.SysAccess, uint64(p.Start), 0),
		tracer.NewCall(abi.SysMprotect, uint64(p.Start), p.Len(), uint64(p.Prot))) // the shadow's stack may be inaccessible
	return true
}

// stackGap is the kernel's minimum distance between a stack and the area below it (256 pages).
const stackGap = 1 << 20

// save puts the private pages of r, a part of the shadow's area c, into h.shelf.
func (h *homeLayout) save(c image.Area, r mem.Range) error {
	if c.Shared {
		return nil // the pages belong to the file
	}
	pm, err := openPagemap(h.p.PID)
	if err != nil {
		return err
	}
	defer pm.Close()
	rs, err := pages.Own(pm, c, r)
	if err != nil {
		return err
	}
	for _, x := range rs {
		b := make([]byte, x.Len())
		if _, err := h.p.Mem.ReadAt(b, int64(x.Start)); err != nil {
			return fmt.Errorf("read %v before it is mapped again: %w", x, err)
		}
		if h.shelf.Restore(x, b); h.shelf.Save != nil {
			if err := h.shelf.Save(x); err != nil {
				return err
			}
		}
	}
	return nil
}

// empty discards the pages in the ranges rs, including locked pages.
func (h *homeLayout) empty(rs []mem.Range) error {
	calls := zapCalls(mem.Subtract(rs, h.locked))
	for _, r := range rs {
		for _, x := range mem.Within(h.locked, r) {
			calls = append(calls, tracer.NewCall(abi.SysMadvise, uint64(x.Start), x.Len(), abi.MadvDontNeedLocked))
		}
	}
	_, err := h.l.Batch(calls)
	return err
}

func (h *homeLayout) finish() error {
	_, err := h.l.MustBatch("mprotect of shared areas", h.last)
	return err
}

// gap returns the start of a free address range with room for a copy of each file area in want.
func (h *homeLayout) gap(want []image.Area) mem.Addr {
	ours := h.p.Region.Range()
	all := mem.Normalize(append(append(image.Ranges(h.cur), image.Ranges(want)...), ours))
	var need mem.Addr
	for _, a := range want {
		if a.File {
			need += mem.Addr(a.Len())
		}
	}
	at := ours.End
	for _, r := range all {
		if r.End <= at {
			continue
		}
		if r.Start >= at+need+1<<20 {
			break
		}
		at = r.End
	}
	return at
}
