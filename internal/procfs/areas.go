package procfs

import (
	"errors"
	"math"
	"os"
	"slices"
	"strings"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
)

// Layout is the memory of a process in the form that an image uses.
type Layout struct {
	Areas  []image.Area
	Guards []mem.Range // where a memfd stands in for guard pages
	VVar   mem.Addr    // the lowest address of [vvar] and [vdso]; 0 if the process has neither
	// Special says that an area has what no image describes: a protection key, a seal, or the program's own
	// handler of page faults. Only smaps shows these. AddPolicies sets it for memory that is bound to NUMA nodes.
	Special bool
	// Reclaimable has the anonymous areas in which smaps shows clean pages. MADV_FREE makes a page
	// clean at once, but the kernel may count it as LazyFree much later.
	Reclaimable []mem.Range
}

// Layout reads the areas of process pid. It leaves out the kernel's own areas ([vdso], [vvar],
// [vsyscall]), and those that overlap exclude, the memory of mosix in the process. file is "maps" or
// "smaps". smaps is slower, but also has the madvise flags.
func (fs FS) Layout(pid int, file string, exclude mem.Range) (Layout, error) {
	lines, err := read(fs, pid, ParseSmaps, file)
	if err != nil {
		return Layout{}, err
	}
	return layoutOf(lines, exclude), nil
}

// Areas returns two fields of Layout.
func (fs FS) Areas(pid int, file string, exclude mem.Range) (as []image.Area, vvar mem.Addr, err error) {
	l, err := fs.Layout(pid, file, exclude)
	return l.Areas, l.VVar, err
}

// LayoutOf is Layout for the lines of maps.
func LayoutOf(maps []Area, exclude mem.Range) Layout {
	lines := make([]Smap, len(maps))
	for i, a := range maps {
		lines[i].Area = a
	}
	return layoutOf(lines, exclude)
}

func layoutOf(lines []Smap, exclude mem.Range) (l Layout) {
	for _, m := range lines {
		name := ""
		if i := strings.IndexAny(m.Name, "/["); i >= 0 {
			name = m.Name[i:]
		}
		if m.Inode == 0 && strings.HasPrefix(name, "[v") || name == image.VDSOName { // a device may be called [vfio-device]
			if l.VVar == 0 && name != "[vsyscall]" {
				l.VVar = m.Start
			}
			continue
		}
		if m.Overlaps(exclude) {
			continue
		}
		segment := m.Shared && strings.HasPrefix(name, "/SYSV") // System V: the inode field has the shmid, which may be 0
		a := image.Area{Range: m.Range, Prot: m.Prot, Name: name, Shared: m.Shared, GrowsDown: name == "[stack]", File: m.Inode != 0 || segment}
		if a.File {
			a.Object, a.Offset = image.ObjectOf(m.Dev.Major, m.Dev.Minor, m.Inode, segment), m.Offset
		}
		if m.HasClean && !a.File {
			l.Reclaimable = append(l.Reclaimable, a.Range)
		}
		if m.Flags != "" {
			l.Special = l.Special || m.isSpecial()
			a.Advice, a.GrowsDown = image.AdviceKnown, m.Flags.Has("gd")
			for code := range strings.FieldsSeq(string(m.Flags)) {
				a.Advice |= adviceOf[code]
			}
		}
		l.Areas = append(slices.Grow(l.Areas, len(lines)-len(l.Areas)), a)
	}
	l.Areas, l.Guards = image.JoinGuards(l.Areas)
	return l
}

// isSpecial leaves out the key that the kernel itself gives to an execute-only area.
func (m *Smap) isSpecial() bool {
	return m.ProtectionKey != 0 && (m.Readable() || !m.Executable()) ||
		m.Flags.Has(FlagSealed) || m.Flags.Has(FlagUffdMissing) || m.Flags.Has(FlagUffdMinor)
}

// adviceOf maps the codes of VMFlags to the bits of image.Advice.
var adviceOf = map[string]image.Advice{
	"nr": image.NoReserve, "dc": image.DontFork, "wf": image.WipeOnFork, "dd": image.DontDump, "hg": image.HugePage, "nh": image.NoHugePage,
	"sr": image.Sequential, "rr": image.Random, "mw": image.MayWrite, "lo": image.Locked, "um": image.Anchored, "dp": image.Droppable,
	"mg": image.Mergeable,
}

// MapsIn returns the lines of /proc/PID/maps that overlap r. Since Linux 6.11 it does not read the others.
func (fs FS) MapsIn(pid int, r mem.Range) ([]Area, error) {
	if as, err := fs.queryMaps(pid, r, false); err == nil {
		return as, nil
	}
	all, err := fs.Maps(pid)
	return slices.DeleteFunc(all, func(a Area) bool { return !a.Overlaps(r) }), err
}

// SharedMaps is like MapsIn for the lines of shared areas. hasAny says whether the process has any area.
func (fs FS) SharedMaps(pid int) (as []Area, hasAny bool, err error) {
	if as, err := fs.queryMaps(pid, mem.Range{End: math.MaxUint64}, true); errors.Is(err, kern.ErrNoArea) {
		return as, true, nil
	}
	all, err := fs.Maps(pid)
	hasAny = len(all) > 0
	return slices.DeleteFunc(all, func(a Area) bool { return !a.Shared }), hasAny, err
}

func (fs FS) queryMaps(pid int, r mem.Range, shared bool) (as []Area, err error) {
	f, err := kern.OpenPlain(fs.Path(pid, "maps"), os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	for r.Start < r.End {
		a, name, err := kern.AreaFrom(f, r.Start, shared)
		if err != nil || a.Start >= r.End {
			return as, err
		}
		as = append(as, Area{Range: a.Range, Prot: a.Prot(), Shared: a.IsShared(), Offset: a.Offset, Dev: Dev{Major: a.Major, Minor: a.Minor}, Inode: a.Inode, Name: name})
		r.Start = a.End
	}
	return as, nil
}
