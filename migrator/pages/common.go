package pages

import (
	"bytes"
	"os"
	"slices"

	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// After fork, two processes share each page until one of them writes it. A move must preserve this
// sharing. So the shadow of a process that is away keeps such pages, which the other process uses
// anyway. When the process comes home, only pages that differ are written.

// WorthKeeping returns the runs of common that a shadow keeps. Each run costs a system call when the
// memory around it is freed. So if there are very many, it drops the shortest. It changes common.
func WorthKeeping(common []mem.Range) []mem.Range {
	const many, alwaysKept = 1 << 14, 16 * mem.PageSize
	for least := uint64(2 * mem.PageSize); len(common) > many && least <= alwaysKept; least *= 2 {
		common = slices.DeleteFunc(common, func(r mem.Range) bool { return r.Len() < least })
	}
	return common
}

// Common lists the runs of private pages that process pid shares copy-on-write with other
// processes. The result is empty if no other process runs the same program. Processes in except do
// not count.
func Common(pid int, except map[int]bool) ([]mem.Range, error) {
	if !hasTwin(pid, except) {
		return nil, nil
	}
	as, _, err := procfs.Default.Areas(pid, "maps", mem.Range{})
	if err != nil {
		return nil, err
	}
	pagemap, err := os.Open(procfs.Default.Path(pid, "pagemap"))
	if err != nil {
		return nil, err
	}
	defer pagemap.Close()
	var out []mem.Range
	for _, a := range as {
		if a.Shared {
			continue
		}
		own, err := Own(pagemap, a, a.Range)
		if err != nil {
			return nil, err
		}
		for _, r := range own {
			several, err := kern.PagesOfSeveral(pagemap, r)
			if err != nil {
				return nil, err
			}
			out = append(out, several...)
		}
	}
	return out, nil
}

// hasTwin reports whether another process that is not in except runs the same program as process
// pid.
func hasTwin(pid int, except map[int]bool) bool {
	exe, err := procfs.Default.Link(pid, "exe")
	if err != nil {
		return false
	}
	all, _ := procfs.Default.PIDs()
	return slices.ContainsFunc(all, func(other int) bool {
		if other == pid || except[other] {
			return false
		}
		x, err := procfs.Default.Link(other, "exe")
		return err == nil && x == exe
	})
}

// differing returns rs and data without the copy-on-write pages that already have this content.
func (s *Shelf) differing(m *os.File, rs []mem.Range, data []byte) (out []mem.Range, kept []byte) {
	if !overlaps(s.common, rs) {
		return rs, data
	}
	var have []byte
	for _, r := range rs {
		whole := []mem.Range{r}
		equal := []mem.Range(nil)
		for _, c := range mem.Within(s.common, r) {
			have = slices.Grow(have[:0], int(c.Len()))[:c.Len()]
			if _, err := m.ReadAt(have, int64(c.Start)); err != nil {
				continue
			}
			for at := c.Start; at < c.End; at += mem.PageSize {
				i, j := at-c.Start, at-r.Start
				if bytes.Equal(have[i:i+mem.PageSize], data[j:j+mem.PageSize]) {
					equal = add(equal, mem.Range{Start: at, End: at + mem.PageSize})
				}
			}
		}
		for _, x := range mem.Subtract(whole, equal) {
			out, kept = append(out, x), append(kept, data[x.Start-r.Start:x.End-r.Start]...)
		}
		data = data[r.Len():]
	}
	return out, kept
}
