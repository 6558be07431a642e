package sharers

import (
	"bytes"
	"cmp"
	"os"
	"slices"
	"strings"
	"time"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

const segmentName = "/SYSV"

// ObjectOf returns the object that an area maps, for Target.Mapped.
func ObjectOf(a procfs.Area) image.Object {
	return image.ObjectOf(a.Dev.Major, a.Dev.Minor, a.Inode, a.Shared && strings.HasPrefix(a.Name, segmentName))
}

// areaVisitor gets an area, and the thread that shows it. The area may lack its name.
type areaVisitor func(tid int, a procfs.Area, o image.Object)

// eachArea visits the shared areas of p, and the others if private is set. It reports whether p has any memory.
func (p process) eachArea(private bool, visit areaVisitor) (hasMemory bool, err error) {
	hasMemory, err = p.eachAreaOf(p.pid, private, visit)
	if hasMemory || err != nil {
		return hasMemory, err
	}
	tids, err := p.laterThreads()
	for _, tid := range tids {
		hasMemory, err = p.eachAreaOf(tid, private, visit)
		if hasMemory || err != nil {
			break
		}
	}
	return hasMemory, err
}

func (p process) eachAreaOf(tid int, private bool, visit areaVisitor) (hasMemory bool, err error) {
	if private {
		err = procfs.WithFile(p.fs.Path(tid, "maps"), func(text []byte) error {
			hasMemory = len(text) > 0
			return procfs.EachArea(text, func(a procfs.Area, name []byte) error {
				segment := a.Shared && bytes.HasPrefix(name, []byte(segmentName))
				visit(tid, a, image.ObjectOf(a.Dev.Major, a.Dev.Minor, a.Inode, segment))
				return nil
			})
		})
		return hasMemory, p.unlessHarmless(tid, err)
	}
	areas, hasMemory, err := p.fs.SharedMaps(tid)
	for _, a := range areas {
		visit(tid, a, ObjectOf(a))
	}
	return hasMemory, p.unlessHarmless(tid, err)
}

// searchMappings adds the mappings of p to the searches.
func (p process) searchMappings(all []*search) error {
	if len(all) == 0 {
		return nil
	}
	private := slices.ContainsFunc(all, func(s *search) bool { return s.Private })
	hasMemory, err := p.eachArea(private, func(tid int, a procfs.Area, o image.Object) {
		for _, s := range all {
			if !a.Shared && !s.Private {
				continue
			}
			for _, i := range s.byObject[o] {
				s.add(i, Use{Way: Mapped, PID: p.pid, TID: tid, FD: -1, Reads: true, Writes: p.mayStore(tid, a)})
			}
		}
	})
	if err == nil && !hasMemory && slices.ContainsFunc(all, func(s *search) bool { return s.AwaitExits }) {
		p.awaitExit()
	}
	return err
}

// mayStore reports whether p can change the file of a, if necessary after mprotect. The permissions of the
// link in map_files show how the file was opened.
func (p process) mayStore(tid int, a procfs.Area) bool {
	if !a.Shared || a.Writable() {
		return a.Shared
	}
	link, err := os.Lstat(p.fs.MapFile(tid, a.Range))
	return p.live && err == nil && link.Mode()&0o600 == 0o600
}

// awaitExit waits briefly for the end of p, if it is exiting.
func (p process) awaitExit() {
	st, err := p.fs.Stat(p.pid)
	if err != nil || !st.Exits() {
		return
	}
	if pidfd, err := kern.PidfdOpen(p.pid); err == nil {
		defer pidfd.Close()
		_, _ = kern.PidfdWait(pidfd, 100*time.Millisecond) // the search goes on in any case
	}
}

// Newborn returns a process outside of a stopped family that maps one of the objects, or is a member's child.
// It looks at all that have started at the tick since or later: an orphan does not show its origin. They
// are few, so Newborn waits for no pass. The answer is Unknown if processes start and end too fast.
func Newborn(since uint64, family map[int]bool, objects map[image.Object]bool) (pid int, _ Answer) {
	const mostLists = 20
	w := newWalk(procfs.Default)
	for range mostLists {
		complete := true
		var failure error
		err := w.visitNew(func(p process) {
			st, err := p.fs.TaskStat(p.pid, p.pid)
			if family[p.pid] || err == nil && st.Start < since {
				return
			}
			shares := family[st.PPID]
			hasMemory, err := p.eachArea(true, func(_ int, _ procfs.Area, o image.Object) { shares = shares || objects[o] })
			failure = cmp.Or(failure, err)
			if !hasMemory {
				complete = false // it may have left a child that the list lacks
			} else if shares {
				pid = p.pid
			}
		})
		switch {
		case pid != 0:
			return pid, Shared
		case err != nil, failure != nil:
			return 0, Unknown
		case complete:
			return 0, Alone
		}
	}
	return 0, Unknown
}
