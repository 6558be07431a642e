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

// Only a search of all descriptors of the machine shows who else has a file. On a desktop that takes a tenth of
// a second. So one survey answers for all descriptors of a process.

// holders has the other users of one descriptor.
type holders struct {
	shared  bool  // another process has the same open file
	rivals  bool  // for a pipe: another descriptor can read it, or belongs to the same process
	writers []int // for a pipe: the processes that can write to it
	link    string
}

// findHolders searches for the users of each descriptor of process pid. It leaves out those whose link has changed
// meanwhile, as by a rename.
func findHolders(pid int) (map[int]*holders, error) {
	own, _, err := procfs.Default.Links(pid)
	if err != nil {
		return nil, err
	}
	all, byLink := map[int]*holders{}, map[string][]int{}
	for _, fd := range own {
		all[fd.N], byLink[fd.Link] = &holders{link: fd.Link}, append(byLink[fd.Link], fd.N)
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
	steady := map[int]*holders{}
	own, _, _ = procfs.Default.Links(pid) // empty if the process has ended
	for _, fd := range own {
		if h := all[fd.N]; h != nil && h.link == fd.Link {
			steady[fd.N] = h
		}
	}
	return steady, err
}

// survey finds the answers of Alone and isOnlyReader for fd, and for the other descriptors if no call is
// changing them. It finds none while descriptors wait in a socket.
func (ds *descriptors) survey(fd int32) {
	if began := time.Now(); began.Before(ds.flying) {
		return
	} else if anyInFlight() {
		ds.flying = time.Now().Add(10 * time.Since(began))
		return
	}
	ds.alone[fd], ds.onlyReader[fd] = false, false
	all, err := findHolders(ds.s.PID)
	ds.noteWriters(all)
	calm := ds.areCalm()
	for n, h := range all {
		if err == nil && (calm || int32(n) == fd) {
			ds.alone[int32(n)], ds.onlyReader[int32(n)] = !h.shared, strings.HasPrefix(h.link, "pipe:") && !h.rivals
		}
	}
}

func (ds *descriptors) noteWriters(all map[int]*holders) {
	ds.writers = map[string][]int{}
	for _, h := range all {
		ds.writers[h.link] = h.writers
	}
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
	if _, known := ds.onlyReader[fd]; !known && !ds.passes {
		ds.survey(fd)
	}
	return ds.onlyReader[fd] && !ds.passes
}
