package checkpoint

import (
	"maps"
	"slices"

	"mosix/internal/image"
	"mosix/internal/mem"
)

// tableBytes is how much memory one table of a space describes.
const tableBytes = 2 << 20

// space has the place of each page of a process, or of an object.
type space struct {
	areas  []image.Area
	tables map[mem.Addr]*[tableBytes / mem.PageSize]place
}

// spaceIn returns the space all[key], which it makes if necessary.
func spaceIn[K comparable](all map[K]*space, key K) *space {
	if all[key] == nil {
		all[key] = &space{tables: map[mem.Addr]*[tableBytes / mem.PageSize]place{}}
	}
	return all[key]
}

func (s *space) set(at mem.Addr, p place) {
	base := at &^ (tableBytes - 1)
	if s.tables[base] == nil {
		s.tables[base] = new([tableBytes / mem.PageSize]place)
	}
	s.tables[base][(at-base)/mem.PageSize] = p
}

// layOut changes the areas to as. It drops the pages in zap, and those that do not stay (image.Area.Stays).
func (s *space) layOut(as []image.Area, zap []mem.Range) {
	var kept []mem.Range
	was := s.areas
	for _, a := range as {
		for len(was) > 0 && was[0].End <= a.Start {
			was = was[1:]
		}
		for _, x := range was {
			if r := a.Intersect(x.Range); r.Len() == 0 {
				break
			} else if a.Stays(x, r) {
				kept = append(kept, r)
			}
		}
	}
	s.drop(mem.Normalize(append(mem.Subtract(image.Ranges(s.areas), kept), zap...)))
	s.areas = as
}

// drop forgets the pages in rs, which must be normalized.
func (s *space) drop(rs []mem.Range) {
	for base, t := range s.tables {
		for _, r := range mem.Within(rs, mem.Range{Start: base, End: base + tableBytes}) {
			clear(t[(r.Start-base)/mem.PageSize : (r.End-base)/mem.PageSize])
		}
	}
}

// runs lists the pages below the address end.
func (s *space) runs(end mem.Addr) (out Runs) {
	var last place
	for _, base := range slices.Sorted(maps.Keys(s.tables)) {
		for i, p := range s.tables[base] {
			at := base + mem.Addr(i)*mem.PageSize
			switch n := len(out) - 1; {
			case p == 0 || at >= end:
				continue
			case n >= 0 && p == last+1 && p.page() > 0 && out[n].Range().End == at:
				out[n].Pages++
			default:
				out = append(out, Run{At: at, Block: uint32(p.block()), First: uint16(p.page()), Pages: 1})
			}
			last = p
		}
	}
	return out
}
