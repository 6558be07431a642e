package thaw

import (
	"fmt"
	"os"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/pages"
)

// Memory that a program has mapped with one mmap is a single area (VMA) in the kernel. System calls
// such as mremap depend on that. This package may assemble such an area from older areas that have
// private pages. The kernel cannot merge those areas, because each has its own anon_vma.

// unite makes each area of private anonymous memory in areas a single VMA of the stopped process. It maps
// an area that consists of several VMAs again as a whole, and copies its pages. save is like
// pages.Shelf.Save.
func unite(p *tracer.Process, l *tracer.Thread, areas []image.Area, save func(mem.Range) error) error {
	cur, err := areasOf(p)
	if err != nil {
		return err
	}
	pm, err := openPagemap(p.PID)
	if err != nil {
		return err
	}
	defer pm.Close()
	for _, a := range areas {
		c := image.Find(cur, a.Start)
		if c == nil || c.End >= a.End || a.File || a.Shared || a.GrowsDown {
			continue
		}
		if err := remap(l, pm, a, c.Prot, save); err != nil {
			return fmt.Errorf("merge the parts of area %v: %w", a.Range, err)
		}
	}
	return nil
}

// remap maps the area a again as a whole, with its content.
func remap(l *tracer.Thread, pm *os.File, a image.Area, prot uint8, save func(mem.Range) error) error {
	rs, err := pages.Own(pm, a, a.Range)
	if err != nil {
		return err
	}
	if a.Advice.Has(image.Locked) { // movePages frees its pages, and adviceCalls locks it again
		if _, err := l.Call(abi.SysMunlock, uint64(a.Start), a.Len()); err != nil {
			return err
		}
	}
	const rw = abi.ProtRead | abi.ProtWrite
	spare, err := l.MustCall("mmap", abi.SysMmap, 0, a.Len(), rw, abi.MapPrivate|abi.MapAnonymous|abi.MapNoReserve, ^uint64(0), 0)
	if err != nil {
		return err
	}
	there := mem.Addr(spare)
	if err := movePages(l, rs, a.Start, there, save); err != nil {
		return err
	}
	calls := portions([]stub.Call{mapCall(a, rw)})
	if _, err := l.MustBatch("mmap of a whole area in place of its parts", calls); err != nil {
		return err
	}
	back := make([]mem.Range, len(rs))
	for i, r := range rs {
		back[i] = mem.Range{Start: r.Start - a.Start + there, End: r.End - a.Start + there}
	}
	if err := movePages(l, back, there, a.Start, nil); err != nil {
		return err
	}
	calls = append(calls[:0], tracer.NewCall(abi.SysMunmap, uint64(there), a.Len()), tracer.NewCall(abi.SysMprotect, uint64(a.Start), a.Len(), uint64(prot)))
	if _, err := l.MustBatch("munmap of the copy of an area", calls); err != nil {
		return err
	}
	// Errors of madvise are ignored: advice that this kernel lacks had no effect on the old mapping
	// either.
	_, err = l.Batch(adviceCalls(a.Range, image.AdviceKnown, a.Advice))
	return err
}

// movePages moves the pages rs from the area that starts at address from to the same offsets in the
// area at address to. It passes them to save first, which may be nil. It frees them as it goes, so
// that a large area is not in memory twice.
func movePages(l *tracer.Thread, rs []mem.Range, from, to mem.Addr, save func(mem.Range) error) error {
	const piece, mostTwice = 1 << 20, 32 << 20
	b, freed := make([]byte, piece), from
	for _, r := range rs {
		for at := r.Start; at < r.End; at += piece {
			x := mem.Range{Start: at, End: min(at+piece, r.End)}
			if save != nil {
				if err := save(x); err != nil {
					return err
				}
			}
			if _, err := l.Proc.Mem.ReadAt(b[:x.Len()], int64(at)); err != nil {
				return err
			}
			if _, err := l.Proc.Mem.WriteAt(b[:x.Len()], int64(at-from+to)); err != nil {
				return err
			}
			if x.End-freed > mostTwice {
				if _, err := l.MustBatch("madvise", zapCalls([]mem.Range{{Start: freed, End: x.End}})); err != nil {
					return err
				}
				freed = x.End
			}
		}
	}
	return nil
}
