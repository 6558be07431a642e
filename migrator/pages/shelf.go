package pages

import (
	"iter"
	"os"
	"slices"
	"sort"

	"mosix/internal/kern"
	"mosix/internal/mem"
)

// Shelf stores changes to a process's memory that cannot be applied yet. These are pages for areas
// that the process lacks, and ranges that only the process itself can empty. The caller first
// empties Zaps and then calls Write. This has the same effect as applying all changes in the order
// of arrival.
type Shelf struct {
	// Save, if it is not nil, is called with pages of the process that are about to be mapped again.
	Save func(mem.Range) error

	zaps  []mem.Range // ranges to empty first; ascending, without overlaps
	held  []piece     // data to write after the zaps; ascending, without overlaps
	cover []mem.Range // the ranges in held; ascending, without overlaps
	used  []mem.Range // ranges where the process may have private pages; in any order

	looked bool
	// common has the pages that the process shared copy-on-write when the first frame arrived. It
	// is ascending and without overlaps.
	common []mem.Range
}

type piece struct {
	mem.Range
	data []byte
}

// Zap records that the ranges rs must be emptied, and drops the data stored for them.
func (s *Shelf) Zap(rs []mem.Range) {
	rs = mem.Normalize(append([]mem.Range(nil), rs...))
	s.drop(rs)
	s.zaps = mem.Normalize(append(s.zaps, rs...))
}

// Hold stores data as the content of r. The caller must not use data afterwards.
func (s *Shelf) Hold(r mem.Range, data []byte) {
	s.drop([]mem.Range{r})
	s.held = slices.Insert(s.held, s.after(r.Start), piece{r, data})
	s.cover = mem.Add(s.cover, r)
}

// after returns the index of the first piece in s.held that ends after a.
func (s *Shelf) after(a mem.Addr) int {
	return sort.Search(len(s.held), func(i int) bool { return s.held[i].End > a })
}

// Restore stores data, the old content of r, so that Write puts it back. It skips ranges that have
// stored data or must be emptied, because those changes are newer.
func (s *Shelf) Restore(r mem.Range, data []byte) {
	for _, x := range mem.Subtract(mem.Subtract([]mem.Range{r}, s.zaps), s.cover) {
		s.Hold(x, data[x.Start-r.Start:x.End-r.Start])
	}
}

// Wrote records that the ranges rs were written directly, and drops older changes for them. rs must
// be ascending and without overlaps.
func (s *Shelf) Wrote(rs []mem.Range) {
	s.drop(rs)
	if len(rs) == 1 {
		s.zaps = mem.Remove(s.zaps, rs[0])
	} else if overlaps(s.zaps, rs) {
		s.zaps = mem.Subtract(s.zaps, rs)
	}
}

// Used notes that the process may have private pages in rs.
func (s *Shelf) Used(rs []mem.Range) { s.used = append(s.used, rs...) }

// Zaps returns the ranges to empty before Write. It leaves out ranges in which the process has no
// pages (see Used), because each range takes a system call.
func (s *Shelf) Zaps() []mem.Range {
	s.used = mem.Normalize(s.used)
	return mem.Subtract(s.zaps, mem.Subtract(s.zaps, s.used))
}

// Changes returns all ranges to empty, and the stored data.
func (s *Shelf) Changes() (zaps []mem.Range, held iter.Seq2[mem.Range, []byte]) {
	return s.zaps, func(yield func(mem.Range, []byte) bool) {
		for _, p := range s.held {
			if !yield(p.Range, p.data) {
				return
			}
		}
	}
}

// Bytes returns the number of bytes of stored data.
func (s *Shelf) Bytes() uint64 { return mem.Bytes(s.cover) }

// Write writes the stored data into process pid, whose /proc/PID/mem is m. It returns the pages
// that could not be written.
func (s *Shelf) Write(pid int, m *os.File) (lost []mem.Addr, err error) {
	for _, p := range s.held {
		n, err := write(pid, m, []mem.Range{p.Range}, p.data)
		if err != nil {
			return lost, err
		}
		lost = append(lost, n...)
	}
	return lost, nil
}

// Within drops the stored data outside of areas, because that memory was unmapped after it was
// sent. areas must be ascending and without overlaps.
func (s *Shelf) Within(areas []mem.Range) { s.drop(mem.Subtract(s.cover, areas)) }

// drop discards the data stored for rs.
func (s *Shelf) drop(rs []mem.Range) {
	if !overlaps(s.cover, rs) {
		return
	}
	var held []piece
	i := s.after(rs[0].Start)
	j := min(s.after(rs[len(rs)-1].End)+1, len(s.held))
	for _, p := range s.held[i:j] {
		for _, r := range mem.Subtract([]mem.Range{p.Range}, rs) {
			held = append(held, piece{r, p.data[r.Start-p.Start : r.End-p.Start]})
		}
	}
	s.held = slices.Replace(s.held, i, j, held...)
	for _, r := range rs {
		s.cover = mem.Remove(s.cover, r)
	}
}

// overlaps reports whether a and b, both ascending and without overlaps, have an address in common.
func overlaps(a, b []mem.Range) bool {
	for _, x := range b {
		i := sort.Search(len(a), func(i int) bool { return a[i].End > x.Start })
		if i == len(a) {
			return false
		}
		if a[i].Start < x.End {
			return true
		}
	}
	return false
}

// Put writes a frame into process pid, whose /proc/PID/mem is m. It stores the ranges that it
// cannot write because the process lacks their areas. If it returns true, the shelf refers to data,
// and the caller must not reuse that buffer.
func (s *Shelf) Put(pid int, m *os.File, rs []mem.Range, data []byte) (kept bool) {
	if !s.looked {
		s.looked = true
		s.common, _ = Common(pid, nil) // after an error, all pages are written
	}
	all := rs
	if rs, data = s.differing(m, rs, data); mem.Bytes(rs) < mem.Bytes(all) {
		s.Wrote(sorted(all)) // the skipped pages already have the right content
	}
	if len(rs) == 0 {
		return false
	}
	s.Used(rs) // even if only some of these pages can be written
	if n, err := kern.WriteVM(pid, data, rs...); err == nil && n == len(data) {
		s.Wrote(sorted(rs))
		return false
	}
	for _, r := range rs {
		n := int(r.Len())
		if k, err := m.WriteAt(data[:n:n], int64(r.Start)); err == nil && k == n {
			s.Wrote([]mem.Range{r})
		} else {
			s.Hold(r, data[:n:n])
			kept = true
		}
		data = data[n:]
	}
	return kept
}

func sorted(rs []mem.Range) []mem.Range {
	for i := 1; i < len(rs); i++ {
		if rs[i].Start < rs[i-1].End {
			return mem.Normalize(append([]mem.Range(nil), rs...))
		}
	}
	return rs
}
