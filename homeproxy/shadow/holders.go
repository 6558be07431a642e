package shadow

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"mosix/homeproxy"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// To find the other users of a file, home must search all descriptors of the machine. On a desktop that takes
// about 0.1 s. So one survey answers for many descriptors of a process.

// mostSurveyed limits them: each is compared with every descriptor that has the same link, as all eventfds have.
const mostSurveyed = 64

// holders has the other users of one descriptor.
type holders struct {
	shared  bool  // another process has the same open file
	rivals  bool  // for a pipe: another descriptor can read it, or belongs to the same process
	writers []int // for a pipe: the processes that can write to it
	link    string
}

// findHolders searches for the users of descriptors of process pid. It examines the descriptor asked, and all
// descriptors below limit. It omits a descriptor if its link changes during the search, for example by a rename.
func findHolders(pid, asked, limit int) (map[int]holders, error) {
	own, _, err := procfs.Default.Links(pid)
	if err != nil {
		return nil, err
	}
	all, byLink := map[int]*holders{}, map[string][]int{}
	for _, fd := range own {
		if fd.N == asked || fd.N < limit {
			all[fd.N], byLink[fd.Link] = &holders{link: fd.Link}, append(byLink[fd.Link], fd.N)
		}
	}
	err = eachTable(func(other, tid int, fds []procfs.FD) error {
		for _, fd := range fds {
			for _, n := range byLink[fd.Link] {
				h := all[n]
				h.shared = h.shared || other != pid && kern.SameOpenFile(pid, n, tid, fd.N)
				if !strings.HasPrefix(fd.Link, "pipe:") {
					continue
				}
				mode, err := os.Lstat(procfs.Default.Path(tid, "fd", strconv.Itoa(fd.N))) // it shows how the pipe was opened
				reads := err != nil || mode.Mode()&0o400 != 0
				h.rivals = h.rivals || other != pid && reads || other == pid && fd.N != n
				if !reads && !slices.Contains(h.writers, other) {
					h.writers = append(h.writers, other)
				}
			}
		}
		return nil
	})
	steady := map[int]holders{}
	own, _, _ = procfs.Default.Links(pid) // empty if the process has ended
	for _, fd := range own {
		if h := all[fd.N]; h != nil && h.link == fd.Link {
			steady[fd.N] = *h
		}
	}
	return steady, err
}

// survey returns the answer of isOnlyReader for fd, and notes that of Alone. It also notes which other descriptors
// are alone, unless a call may be changing them. ok is false while descriptors wait in a socket.
func (ds *descriptors) survey(fd int32) (onlyReader, ok bool) {
	if began := time.Now(); began.Before(ds.flying) {
		return false, false
	} else if anyInFlight() {
		ds.flying = time.Now().Add(10 * time.Since(began))
		return false, false
	}
	limit := 0
	if ds.areCalm() {
		limit = mostSurveyed
	}
	ds.alone[fd] = false
	all, err := findHolders(ds.s.PID, int(fd), limit)
	if err != nil {
		return false, true
	}
	for n, h := range all {
		if !h.shared {
			ds.alone[int32(n)] = true
		}
	}
	h := all[int(fd)]
	return strings.HasPrefix(h.link, "pipe:") && !h.rivals, true
}

// areCalm reports whether all calls in progress leave the descriptors as they are. Forget has seen these calls already.
func (ds *descriptors) areCalm() bool {
	for tid, sl := range ds.s.slots {
		j := sl.job
		if !ds.s.machine.IsIdle(tid) && (j.Seq == 0 || !homeproxy.Lookup(j.Nr).MovesData() &&
			homeproxy.ReachOf(j.Request) != homeproxy.ReachesWait && homeproxy.ReachOf(j.Request) != homeproxy.ReachesEvents) {
			return false
		}
	}
	return true
}

// Alone implements ledger.Process.
func (ds *descriptors) Alone(fd int32) bool {
	if _, known := ds.alone[fd]; !known {
		ds.survey(fd)
	}
	return ds.alone[fd]
}

// isOnlyReader reports whether fd is the only descriptor that can read its pipe, and the only one of the
// process for that pipe. A FIFO never is: any process could open it.
func (ds *descriptors) isOnlyReader(fd int32) bool {
	only, known := ds.onlyReader[fd]
	if !known && !ds.passes {
		if only, known = ds.survey(fd); known {
			ds.onlyReader[fd] = only
		}
	}
	return only
}
