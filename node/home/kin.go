package home

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"mosix/homeproxy"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/migrator/freeze"
	"mosix/migrator/thaw"
)

// kin records the CPU time that processes of this home have used on other nodes. Home's kernel
// tells a parent only the CPU time that its children have used at home. If the parent is away, kin
// adds the rest to the results of its system calls. If the parent is at home, kin writes the rest
// into the parent's page of counts.
type kin struct {
	mu     sync.Mutex
	of     map[id.Process]*account
	tidies bool // a call of tidy is scheduled
}

// account is the CPU time that one process and its children have used on other nodes. A child's
// time includes the time of its own children.
type account struct {
	used      image.Usage // usage of the process itself
	gone      image.Usage // sum for reaped children; see foldLocked
	children  map[id.Process]childTime
	region    *region.Region // of its shadow; nil: the process is at home
	travelled bool           // it was away while this agent ran, so no region has newer values
}

// childTime is the usage that the parent counts once it has waited for the child.
type childTime struct {
	number int // the PID by which the parent knows the child
	used   image.Usage
	final  image.Usage // part of used that is final because it comes from ended stays
	gone   time.Time   // when the child was first seen to be gone
}

const (
	// foldAfter is the delay before the entry of a reaped child is added to account.gone. A thread
	// of the parent may be about to read the entry.
	foldAfter     = 5 * time.Second
	mostAncestors = 16 // levels of ancestors whose accounts are updated
)

// allLocked returns the usage that the parent counts when the process has ended and was waited for.
func (a *account) allLocked() image.Usage {
	u := a.used.Plus(a.gone)
	for _, c := range a.children {
		u = u.Plus(c.final)
	}
	return u
}

// waitedForLocked returns the CPU time of the children that the process has waited for.
func (a *account) waitedForLocked() image.Usage {
	u := a.gone
	for p, c := range a.children {
		if !exists(p) {
			u = u.Plus(c.used)
		}
	}
	return u
}

// shownLocked returns the children's usage for the page of counts. If there are more than
// thaw.MostChildren, it lists the oldest children, so that a new
// child never displaces a child that is already counted.
func (a *account) shownLocked() *thaw.Children {
	c := &thaw.Children{Gone: a.gone, Each: map[int]image.Usage{}}
	oldest := slices.SortedFunc(maps.Keys(a.children), byAge)
	for _, p := range oldest {
		if u := a.children[p].used; u != (image.Usage{}) && len(c.Each) < thaw.MostChildren {
			c.Each[a.children[p].number] = u
		}
	}
	return c
}

func byAge(x, y id.Process) int {
	return cmp.Or(cmp.Compare(x.Start, y.Start), cmp.Compare(x.PID, y.PID))
}

// listsLocked reports whether shownLocked has room for child.
func (a *account) listsLocked(child id.Process) bool {
	older := 0
	for p, c := range a.children {
		if c.used != (image.Usage{}) && byAge(p, child) < 0 {
			older++
		}
	}
	return older < thaw.MostChildren
}

// foldLocked adds the CPU time of reaped children to a.gone, and removes their entries. It skips
// children that have been gone for less than the given duration. It reports whether it removed an
// entry.
func (a *account) foldLocked(after time.Duration) (some bool) {
	for p, c := range a.children {
		if exists(p) {
			continue
		}
		if c.gone.IsZero() {
			c.gone = time.Now()
			a.children[p] = c
		}
		if time.Since(c.gone) >= after {
			a.gone, some = a.gone.Plus(c.used), true
			delete(a.children, p)
		}
	}
	return some
}

// showLocked stores the usage of the children where the process p, or the next agent, finds it.
// It first makes room by calling foldLocked, which reads /proc for each child.
func (a *account) showLocked(p id.Process) {
	if len(a.children) > thaw.MostChildren {
		a.foldLocked(0)
	}
	a.storeLocked(p)
}

// storeLocked is showLocked for a report of a running child. Each child sends one every two seconds.
func (a *account) storeLocked(p id.Process) {
	if a.region != nil {
		thaw.KeepChildren(a.region, *a.shownLocked())
	} else {
		thaw.ShowChildren(int(p.PID), *a.shownLocked())
	}
}

// restoreLocked replaces the usage of the children with the values that showLocked has stored.
func (a *account) restoreLocked(parent id.Process, told thaw.Children) {
	a.gone, a.children = told.Gone, map[id.Process]childTime{}
	for number, u := range told.Each {
		pid := procfs.Default.ChildCalled(int(parent.PID), number)
		start, _ := freeze.StartTime(pid) // 0 for a reaped child, whose wait4 may still need its entry
		p, c := id.Process{Home: parent.Home, PID: id.HomePID(cmp.Or(pid, number)), Start: start}, childTime{number: number, used: u}
		if !IsAlive(p) {
			c.final = u
		}
		a.children[p] = c
	}
}

// accountLocked returns the account of a process. It initializes a new account from the page of
// counts, which an earlier agent may have written.
func (k *kin) accountLocked(p id.Process) *account {
	a := k.of[p]
	if a != nil {
		return a
	}
	a = &account{children: map[id.Process]childTime{}}
	if told, ok := thaw.ChildrenOf(int(p.PID)); ok {
		a.restoreLocked(p, told)
	}
	k.of[p] = a
	if !k.tidies {
		k.tidies = true
		time.AfterFunc(foldAfter, k.tidy)
	}
	return a
}

// parentOf returns the parent of a process that is alive or a zombie.
func parentOf(p id.Process) (parent id.Process, ok bool) {
	st, err := procfs.Default.Stat(int(p.PID))
	if err != nil || st.Start != p.Start || st.PPID <= 1 {
		return parent, false
	}
	start, err := freeze.StartTime(st.PPID)
	return id.Process{Home: p.Home, PID: id.HomePID(st.PPID), Start: start}, err == nil
}

// note records the current usage of a process on other nodes. The parent counts this usage if no
// later report arrives before the process ends.
func (k *kin) note(p id.Process, u image.Usage) { k.enter(p, u, 1) }

// ended records the final usage on other nodes of a process that ends or comes home.
func (k *kin) ended(p id.Process, u image.Usage) { k.enter(p, u, mostAncestors) }

func (k *kin) enter(p id.Process, u image.Usage, levels int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if u == (image.Usage{}) && k.of[p] == nil {
		return
	}
	k.accountLocked(p).used = u
	k.tellLocked(p, levels)
}

// tellLocked updates the accounts of p's ancestors; levels limits their number. If levels is 1, p
// is still running, and its usage is not final.
func (k *kin) tellLocked(p id.Process, levels int) {
	for range levels {
		parent, ok := parentOf(p)
		if !ok {
			return
		}
		a, c := k.accountLocked(parent), childTime{used: k.of[p].allLocked()}
		if levels > 1 {
			c.final = c.used
		} else {
			c.final = a.children[p].final
		}
		if was := a.children[p]; c.used == was.used && c.final == was.final {
			return
		}
		if c.number = a.children[p].number; c.number == 0 {
			c.number = procfs.Default.SeenBy(int(parent.PID), int(p.PID))
		}
		a.children[p] = c
		if levels > 1 {
			a.showLocked(parent)
		} else if a.listsLocked(p) {
			a.storeLocked(parent)
		}
		p = parent
	}
}

// tidy calls foldLocked for each account, and removes the accounts of processes that no longer
// exist.
func (k *kin) tidy() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for p, a := range k.of {
		if !exists(p) {
			delete(k.of, p)
			continue
		}
		if a.foldLocked(foldAfter / 2) {
			a.showLocked(p)
			k.tellLocked(p, mostAncestors)
		}
	}
	if k.tidies = len(k.of) > 0; k.tidies {
		time.AfterFunc(foldAfter, k.tidy)
	}
}

// show writes the CPU time that the children of p have used on other nodes into the page of counts
// of p. The process must be at home.
func (k *kin) show(p id.Process) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if a := k.of[p]; a != nil {
		a.showLocked(p)
	}
}

// childrenOf returns the usage of the children of a process that is coming home. It folds reaped
// children without delay: the process is stopped, so no thread is about to read an entry.
func (k *kin) childrenOf(p id.Process) *thaw.Children {
	k.mu.Lock()
	defer k.mu.Unlock()
	a := k.accountLocked(p)
	a.foldLocked(0)
	return a.shownLocked()
}

// waitedFor returns the usage on other nodes of the children that p has waited for.
func (k *kin) waitedFor(p id.Process) image.Usage {
	k.mu.Lock()
	defer k.mu.Unlock()
	if a := k.of[p]; a != nil {
		return a.waitedForLocked()
	}
	return image.Usage{}
}

// departed opens the account of a process that is away. An earlier agent may have stored the CPU
// time of its children in g, the region of the shadow. g must stay mapped until returned is called.
func (k *kin) departed(p id.Process, g *region.Region) {
	k.mu.Lock()
	defer k.mu.Unlock()
	a := k.accountLocked(p)
	if kept, ok := thaw.KeptChildren(g); ok && !a.travelled {
		a.restoreLocked(p, kept)
	}
	a.region, a.travelled = g, true
	a.showLocked(p)
}

// returned says that g is no longer the region of p.
func (k *kin) returned(p id.Process, g *region.Region) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if a := k.of[p]; a != nil && a.region == g {
		a.region = nil
		a.showLocked(p)
	}
}

// kinOf is the thaw.Kin of a process that comes home.
type kinOf struct{ *away }

func (a kinOf) Children() *thaw.Children { return a.h.kin.childrenOf(a.r.id) }

// AtHome counts the usage as final, because the process can end at home before this agent notices.
func (a kinOf) AtHome(used image.Usage) {
	a.h.kin.ended(a.r.id, used)
	a.h.kin.returned(a.r.id, a.region)
}

// amend corrects the result of wait4, waitid, getrusage or times for process p, which is away. It
// adds the CPU time that p's children have used on other nodes.
func (k *kin) amend(p id.Process, nr uint32, args [6]uint64, ret int64, out []homeproxy.Blob) {
	const getrusage, times, wait4, waitid = 98, 100, 61, 247
	switch nr {
	case wait4, waitid:
		pid := homeproxy.Reaped(nr, args, ret, out, func(pid int) bool {
			_, err := freeze.StartTime(procfs.Default.ChildCalled(int(p.PID), pid))
			return err != nil
		})
		at := args[3]
		if nr == waitid {
			at = args[4]
		}
		b := homeproxy.Rusage(out, at)
		if pid == 0 || b == nil {
			return
		}
		k.mu.Lock()
		defer k.mu.Unlock()
		for _, c := range k.accountLocked(p).children {
			if c.number == pid {
				homeproxy.AddRusage(b, c.used)
			}
		}
	case getrusage:
		if b := homeproxy.Rusage(out, args[1]); b != nil && int32(args[0]) == -1 {
			homeproxy.AddRusage(b, k.waitedFor(p))
		}
	case times:
		for _, b := range out {
			if len(b.Data) == 32 {
				homeproxy.AddChildTimes(b.Data[16:], k.waitedFor(p))
			}
		}
	}
}
