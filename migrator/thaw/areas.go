package thaw

import (
	"fmt"
	"os"

	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/tracer"
	"mosix/migrator/pages"
)

// Memory describes the memory of a shadow, for a homecoming.
type Memory struct {
	areas  []image.Area // the areas, including their Advice flags
	guards []mem.Range  // guard pages
	Pages  []mem.Range  // private pages
}

// Replaced returns where the shadow maps a file that its guest, whose areas are as, does not have there. A page
// that is written there would change that file, or be lost when the shadow unmaps it.
func (m Memory) Replaced(as []image.Area) []mem.Range {
	var files, same []mem.Range
	for _, a := range m.areas {
		if a.File {
			files = append(files, a.Range)
		}
	}
	for _, p := range pieces(m.areas, as) {
		if p.File && p.stays() {
			same = append(same, p.Range)
		}
	}
	return mem.Subtract(files, same)
}

// Known reads the areas, private pages and guard pages of a shadow. It is slow if much memory is in
// use, so it is called before the guest is stopped. It reads /proc/PID/smaps, because only that
// file shows the advice of an area.
func Known(pid int, g *region.Region) (m Memory, err error) {
	if m.areas, err = areas(pid, "smaps", g); err != nil {
		return m, err
	}
	pm, err := openPagemap(pid)
	if err != nil {
		return m, err
	}
	defer pm.Close()
	for _, a := range m.areas {
		if a.Shared {
			continue
		}
		own, err := pages.Own(pm, a, a.Range)
		if err != nil {
			return m, err
		}
		m.Pages = append(m.Pages, own...)
	}
	m.guards, err = pages.Guards(pm, m.areas)
	return m, err
}

func openPagemap(pid int) (*os.File, error) {
	f, err := os.Open(fmt.Sprintf("/proc/%d/pagemap", pid))
	if err != nil {
		return nil, fmt.Errorf("%w (%v)", tracer.ErrGone, err)
	}
	return f, nil
}

func areasOf(p *tracer.Process) ([]image.Area, error) {
	return areas(p.PID, "maps", p.Region)
}

// areas reads the areas of a process without its region g, which may be nil. file is "maps" or
// "smaps", which adds their advice and NUMA policies.
func areas(pid int, file string, g *region.Region) ([]image.Area, error) {
	var ours mem.Range
	if g != nil {
		ours = g.Range()
	}
	l, err := procfs.Default.Layout(pid, file, ours)
	if err != nil {
		return nil, fmt.Errorf("%w (%v)", tracer.ErrGone, err)
	}
	if file == "smaps" {
		procfs.Default.AddPolicies(pid, &l)
	}
	return l.Areas, nil
}
