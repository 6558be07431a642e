package ferry

import (
	"fmt"
	"slices"
	"strings"

	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/migrator/eligible"
	"mosix/migrator/freeze"
)

// checkNewborns returns ErrNewborn if a process that was not checked may share memory with the family. All
// members are stopped.
func (m *outward) checkNewborns() error {
	shared, members := map[image.Object]bool{}, map[int]bool{}
	for _, t := range m.all {
		as, _, err := freeze.Areas(t.P)
		if err != nil {
			return err
		}
		members[t.P.PID] = true
		for _, a := range as {
			if a.File && a.Shared && (a.Writable() || m.checked[a.Object] || strings.HasPrefix(a.Name, "/dev/zero")) { // mprotect can follow
				shared[a.Object] = true
			}
		}
	}
	if len(shared) == 0 || len(m.hooks.Anchored) > 0 {
		return nil
	}
	if pid, err := eligible.Receiver(m.hooks.Facts); err != nil {
		return err
	} else if pid != 0 {
		return fmt.Errorf("process %d has got a descriptor during the move: %w", pid, ErrNewborn)
	}
	return checkNewer(m.hooks.Since, members, shared)
}

// checkNewer looks at all processes that have started at the tick since or later: an orphan does not show its origin.
func checkNewer(since uint64, members map[int]bool, shared map[image.Object]bool) error {
	isShared := func(a image.Area) bool { return a.File && shared[a.Object] }
	const mostLists = 20
	seen := map[int]bool{}
	for range mostLists {
		pids, err := procfs.Default.PIDs()
		complete := true
		for _, pid := range slices.DeleteFunc(pids, func(pid int) bool { return seen[pid] || members[pid] }) {
			st, err := procfs.Default.TaskStat(pid, pid)
			if seen[pid] = true; err == nil && st.Start < since {
				continue
			}
			if as := areasOfAnyThread(pid); len(as) == 0 {
				complete = false // it may have left a child that the list lacks
			} else if members[st.PPID] || slices.ContainsFunc(as, isShared) {
				return fmt.Errorf("process %d was created during the move: %w", pid, ErrNewborn)
			}
		}
		if complete {
			return err
		}
	}
	return fmt.Errorf("processes start and end too fast to be checked: %w", ErrNewborn)
}

// areasOfAnyThread returns the areas of a process, even if its first thread has ended.
func areasOfAnyThread(pid int) []image.Area {
	tids, _ := procfs.Default.Tasks(pid) // empty if the process has ended
	for _, tid := range tids {
		if as, _, err := procfs.Default.Areas(tid, "maps", mem.Range{}); err == nil && len(as) > 0 {
			return as
		}
	}
	return nil
}
