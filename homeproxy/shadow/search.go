package shadow

import (
	"errors"
	"os"
	"slices"
	"strconv"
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

// anyDescriptor reports whether a descriptor on this machine may satisfy is. It leaves out this agent and the
// process except.
func anyDescriptor(except int, is func(tid, fd int) bool) (found bool) {
	err := eachProcess(func(pid int) error {
		if found || pid == except || pid == os.Getpid() {
			return nil
		}
		tid := runningThread(pid)
		fds, err := procfs.Default.FDNumbers(tid)
		found = slices.ContainsFunc(fds, func(fd int) bool { return is(tid, fd) })
		return unlessGone(pid, err)
	})
	return found || err != nil
}

// anyInFlight reports whether descriptors wait in a socket, where no search can examine them. It must come
// before the search for their receiver.
func anyInFlight() bool {
	return anyDescriptor(0, func(tid, fd int) bool {
		if link, _ := procfs.Default.Link(tid, "fd", strconv.Itoa(fd)); !strings.HasPrefix(link, "socket:") { // empty if fd is closed
			return false
		}
		info, _ := procfs.Default.FDInfo(tid, fd) // zero if it was closed
		return info.InFlight > 0
	})
}
