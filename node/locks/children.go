package locks

import (
	"maps"

	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// Children get their entries from the kernel's reports of forks. These also cover a child whose parent
// has ended at once, and the children of guests, which are created at home. For the time without
// reports, such as a restart of the agent, /proc shows the relatives.

func (t *Table) watchLocked() {
	var err error
	if t.forks, err = kern.WatchForks(); err != nil {
		t.log.Warn("cannot watch forks: a lock may miss a child whose parent ends within a second", "err", err)
	}
}

// followLocked gives each new process the Order of its parent.
func (t *Table) followLocked() {
	if t.forks == nil {
		return
	}
	forks, lost := t.forks.News()
	for _, f := range forks {
		delete(t.entries, f.Child) // an earlier process with this PID
		if parent, ok := t.entries[f.Parent]; ok {
			st, _ := procfs.Default.Stat(f.Child) // a child that has ended may still have children
			t.entries[f.Child] = entry{Order: parent.Order, Start: st.Start}
		}
	}
	if lost {
		t.scanLocked()
	}
}

// scanLocked gives entries to all processes whose relatives have one.
func (t *Table) scanLocked() {
	pids, _ := procfs.Default.PIDs() // after an error, Of still looks at the relatives
	for _, pid := range pids {
		t.findLocked(pid)
	}
}

// findLocked returns the entry of the process that has this PID now. If there is none, it derives one
// from the parent. An orphan takes it from the leader of its process group or session.
func (t *Table) findLocked(pid int) entry {
	st, err := procfs.Default.Stat(pid)
	if e, ok := t.entries[pid]; err != nil || ok && e.Start == st.Start {
		return e // a leader that has ended keeps its PID as long as its group exists
	}
	delete(t.entries, pid)
	from := t.findLocked(st.PPID)
	if parent, _ := procfs.Default.Stat(st.PPID); from.Order == (Order{}) && parent.Session != st.Session {
		for _, leader := range []int{st.Session, st.Group} {
			now, err := procfs.Default.Stat(leader)
			if e, ok := t.entries[leader]; ok && (err != nil || now.Start == e.Start) {
				from = e
			}
		}
	}
	e := entry{Order: from.Order, Start: st.Start}
	if st.Start < from.Since {
		e.Order = Order{Select: from.Select, Offered: from.Offered, Protect: from.Protect}
	}
	if e.Order != (Order{}) {
		t.entries[pid] = e
	}
	return e
}

// dropEndedLocked forgets the processes that have ended. It stops watching when no order is left.
func (t *Table) dropEndedLocked() {
	ended := maps.Clone(t.entries)
	maps.DeleteFunc(ended, func(pid int, e entry) bool {
		st, err := procfs.Default.Stat(pid)
		return err == nil && st.Start == e.Start
	})
	t.followLocked() // reads the last forks of these processes
	maps.DeleteFunc(t.entries, func(pid int, e entry) bool { old, ok := ended[pid]; return ok && old == e })
	for _, e := range t.entries {
		if e.Order != (Order{}) {
			return
		}
	}
	if clear(t.entries); t.forks != nil {
		t.forks.Close()
		t.forks = nil
	}
}
