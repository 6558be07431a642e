package pages

import (
	"cmp"
	"fmt"
	"os"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// /proc/PID/mem returns EIO for a page without content, and also if a file server or a swap device
// fails. Only the former may be left out.

// WithContent returns the parts of the ascending ranges rs that have content in process pid. A page has
// none if it is not mapped, is a guard page, or lies past the end of its file. It asks no file server.
func WithContent(pid int, rs []mem.Range) (parts []image.Area, err error) {
	if len(rs) == 0 {
		return nil, nil
	}
	as, _, err := procfs.Default.Areas(pid, "maps", mem.Range{})
	if err != nil {
		return nil, err
	}
	for _, a := range as {
		in := mem.Within(rs, a.Range)
		if len(in) > 0 && a.File {
			f, err := kern.Cached(procfs.Default.MapFile(pid, a.Range))
			if err != nil {
				return nil, err
			}
			if f.IsRegular() {
				in = mem.Within(in, mem.Range{Start: a.Start, End: (a.Start + mem.Addr(min(a.Len(), f.Size-min(f.Size, a.Offset)))).PageUp()})
			}
		}
		for _, r := range in {
			parts = append(parts, a.At(r))
		}
	}
	return withoutGuards(pid, parts)
}

func withoutGuards(pid int, as []image.Area) (rest []image.Area, err error) {
	if len(as) == 0 {
		return nil, nil
	}
	pagemap, err := os.Open(procfs.Default.Path(pid, "pagemap"))
	if err != nil {
		return nil, err
	}
	defer pagemap.Close()
	guards, err := Guards(pagemap, as)
	if err != nil {
		return nil, err
	}
	for _, a := range as {
		for _, r := range mem.Subtract([]mem.Range{a.Range}, guards) {
			rest = append(rest, a.At(r))
		}
	}
	return rest, nil
}

// CheckSkipped returns an error if one of the pages rs has content. They could not be read from the stopped
// process pid, or written to it.
func CheckSkipped(pid int, rs []mem.Range) error {
	parts, err := WithContent(pid, mem.Normalize(rs))
	if err != nil || len(parts) == 0 {
		return err
	}
	return fmt.Errorf("access %v of process %d (%s): %w; try again when its disk or file server works",
		parts[0].Range, pid, cmp.Or(parts[0].Name, "anonymous memory"), kern.EIO)
}

// CheckSent returns an error if Send has skipped a page with content. The process must have been stopped
// since before the last Round.
func (s *Source) CheckSent() error { return CheckSkipped(s.PID, s.unread) }
