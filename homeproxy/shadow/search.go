package shadow

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strings"

	"mosix/internal/procfs"
)

// eachProcess calls search for all processes, until it fails. It lists them twice, because a process may
// fork and then close its file.
func eachProcess(search func(pid int) error) error {
	seen := map[int]bool{}
	for range 2 {
		pids, err := procfs.Default.PIDs()
		for _, pid := range pids {
			if !seen[pid] && err == nil {
				seen[pid], err = true, search(pid)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// unlessGone returns the error of a search in process pid, if that process may hide something. If not even
// root may read PID 1, it is the supervisor of a container.
func unlessGone(pid int, err error) error {
	if errors.Is(err, os.ErrPermission) && pid != 1 {
		return err
	}
	return nil
}

// runningThread returns a thread of process pid that has not ended. /proc shows the files only for such a one.
func runningThread(pid int) int {
	if st, err := procfs.Default.Stat(pid); err == nil && st.State == 'Z' {
		if tids, err := procfs.Default.Tasks(pid); err == nil && len(tids) > 1 {
			return slices.DeleteFunc(tids, func(t int) bool { return t == pid })[0]
		}
	}
	return pid
}

// eachTable calls look with the descriptors of each process but this agent. It fails if it cannot read them all.
func eachTable(look func(pid, tid int, fds []procfs.FD) error) error {
	const tries = 3
	return eachProcess(func(pid int) error {
		for try, tid := 1, runningThread(pid); pid != os.Getpid(); try++ {
			fds, steady, err := procfs.Default.Links(tid)
			if err = cmp.Or(unlessGone(pid, err), look(pid, tid, fds)); err != nil || steady || try == tries {
				return err
			}
		}
		return nil
	})
}

// anyInFlight reports whether descriptors may wait in a socket, where no search can examine them. It must come
// before the search for their receiver.
func anyInFlight() bool {
	err := eachTable(func(_, tid int, fds []procfs.FD) error {
		for _, fd := range fds {
			if !strings.HasPrefix(fd.Link, "socket:") {
				continue
			}
			if info, _ := procfs.Default.FDInfo(tid, fd.N); info.InFlight > 0 { // zero if it was closed
				return errors.New("descriptors wait in a socket")
			}
		}
		return nil
	})
	return err != nil
}
