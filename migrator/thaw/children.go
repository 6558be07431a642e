package thaw

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// A kernel adds the CPU time of a child to its parent's count when the parent has waited for it.
// The code in a page of counts (see counts.go) does the same for CPU time that a child has used on
// other nodes. Each child has an entry in that page, which is added once the child has been reaped.

// countChildren is the table of children in a page of counts. The agent writes the whole table in
// one write, from Begin to End. The code in the page reads End, then the entries, then Begin. If
// Begin and End differ, it reads the table again.
type countChildren struct {
	Begin uint32
	_     [1<<countShift/4 - 1]uint32
	Entry [MostChildren + 2]countEntry // ID 1 (first) is Children.Gone; ID 0 ends the list
	_     [1<<countShift/4 - 1]uint32
	End   uint32
}

// MostChildren is how many entries Children.Each may have.
const MostChildren = countChildrenSize>>countShift - 4

// Children is the CPU time that the children of a process have used away from home, including the
// time of their descendants.
type Children struct {
	Gone image.Usage         // total of the reaped children that are not in Each
	Each map[int]image.Usage // usage of each child, by PID
}

// Kin keeps the CPU time that one process and its children have used away from home.
type Kin interface {
	// Children returns the values for the table in the page of counts.
	Children() *Children
	// AtHome is called when that page is written and the process does not run yet. Its first
	// instructions may reap a child, or end it. used is its own CPU time on other nodes.
	AtHome(used image.Usage)
}

// table encodes c for the page of counts. n is written to Begin and End, and must differ from the n
// of the previous table.
func (c Children) table(n uint32) ([]byte, error) {
	t := countChildren{Begin: n, End: n}
	t.Entry[0] = childEntry(1, c.Gone)
	pids := make([]int, 0, len(c.Each))
	for pid := range c.Each {
		pids = append(pids, pid)
	}
	slices.Sort(pids)
	for i, pid := range pids[:min(len(pids), MostChildren)] {
		t.Entry[i+1] = childEntry(pid, c.Each[pid])
	}
	return binary.Append(nil, le, t)
}

// childEntry returns the table entry of a child. It rounds ticks down, so the sum of several
// entries never exceeds the single entry that later replaces them.
func childEntry(id int, u image.Usage) countEntry {
	const tick = 1e7
	e := entryOf(id, u)
	e.Ticks = [4]uint64{2: u.User / tick, 3: u.Sys / tick}
	return e
}

// readChildren reads the table in the page of counts at a.
func readChildren(pid int, a mem.Addr) (c Children, state uint32, err error) {
	b := make([]byte, countChildrenSize)
	at := a + countChildrenOff
	if n, err := kern.ReadVM(pid, b, mem.Range{Start: at, End: at + countChildrenSize}); err != nil || n != len(b) {
		return c, 0, fmt.Errorf("read the counts of process %d: %d bytes: %w", pid, n, err)
	}
	var t countChildren
	if _, err := binary.Decode(b, le, &t); err != nil {
		return c, 0, err
	}
	return childrenIn(t.Entry[:]), t.Begin, nil
}

func childrenIn(entries []countEntry) Children {
	c := Children{Each: map[int]image.Usage{}}
	for _, e := range entries {
		switch e.ID {
		case 0:
			return c
		case 1:
			c.Gone = e.usage()
		default:
			c.Each[int(e.ID)] = e.usage()
		}
	}
	return c
}

// countsOfProcess finds the page of counts of a running process.
func countsOfProcess(pid int) (at mem.Addr, h countPage) {
	as, _ := areas(pid, "maps", nil) // an error means that the process has ended
	return findCounts(pid, as)
}

// ownCounts finds the page of counts of a process that runs at home. It ignores a page that the
// process has inherited from its parent by fork.
func ownCounts(pid int) (at mem.Addr, ok bool) {
	at, h := countsOfProcess(pid)
	return at, at != 0 && int(h.PID) == procfs.Default.Inner(pid)
}

// ChildrenOf reads the table of children from the page of counts of a process at home. It returns
// false if there is no such page.
func ChildrenOf(pid int) (c Children, ok bool) {
	at, ok := ownCounts(pid)
	if !ok {
		return c, false
	}
	c, _, err := readChildren(pid, at)
	return c, err == nil
}

// ShowChildren writes c into the page of counts of a process at home. c is the CPU time that the
// process's children have used on other nodes. It returns false if there is no such page.
func ShowChildren(pid int, c Children) bool {
	at, ok := ownCounts(pid)
	if !ok {
		return false
	}
	_, state, err := readChildren(pid, at)
	if err != nil {
		return false
	}
	b, err := c.table(state + 1)
	if err != nil {
		return false
	}
	m, err := kern.OpenMem(pid)
	if err != nil {
		return false
	}
	defer m.Close()
	_, err = m.WriteAt(b, int64(at+countChildrenOff))
	return err == nil
}

// HasCounts reports whether a process that runs at home has a page of counts.
func HasCounts(pid int) bool {
	_, ok := ownCounts(pid)
	return ok
}

// CanCount reports whether the code of a process has sites that could use a page of counts. It does
// not stop the process.
func CanCount(p *tracer.Process) bool {
	as, err := areasOf(p)
	if err != nil {
		return false
	}
	sites, err := countSites(p, as, nil)
	return err == nil && len(sites) > 0
}

// CountChildren gives a stopped process at home a page of counts, for the CPU time that its
// children use on other nodes.
func CountChildren(p *tracer.Process) error {
	if p.Leader() == nil {
		return errors.New("the first thread has ended")
	}
	_, err := showCounts(p, Counts{})
	return err
}

// KeepChildren stores c in the shadow's region g, for the next agent. It uses the keeper's part of the
// region, which a shadow does not need.
func KeepChildren(g *region.Region, c Children) {
	if b, err := c.table(0); err == nil {
		copy(g.B[stub.KeeperOff:], b[1<<countShift:]) // from the first entry
	}
}

// KeptChildren returns the value that KeepChildren has stored, or false if there is none.
func KeptChildren(g *region.Region) (Children, bool) {
	var t countChildren
	_, err := binary.Decode(g.B[stub.KeeperOff:], le, &t.Entry)
	return childrenIn(t.Entry[:]), err == nil && t.Entry[0].ID == 1
}
