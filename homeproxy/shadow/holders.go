package shadow

import (
	"os"
	"slices"
	"strings"
	"time"

	"mosix/homeproxy"
	"mosix/internal/procfs"
	"mosix/internal/sharers"
)

// To find the other users of a file, home must search all descriptors of the machine. On a desktop that takes
// up to 0.1 s. So one survey answers for many descriptors of a process.

// mostSurveyed limits them: each is compared with every descriptor that has the same inode, as all eventfds have.
const mostSurveyed = 64

// survey returns the answer of isOnlyReader for fd, and notes that of Alone. It also notes which other descriptors
// are alone, unless a call may be changing them. ok is false while a socket may hide one of them.
func (ds *descriptors) survey(fd int32) (onlyReader, ok bool) {
	if sharers.ParentShares(ds.s.PID, int(fd)) { // as in a pool, whose other workers wait for this call
		ds.alone[fd] = false
		return false, true
	}
	began := time.Now()
	if began.Before(ds.flying) {
		return false, false
	}
	pid := ds.s.PID
	opens := ds.openFiles(fd)
	pipe := ds.pipeOf(fd)
	found := sharers.Find(sharers.Query{Targets: append(opens, pipe), Skip: []int{os.Getpid()}, Origin: pid})
	if found.Hidden {
		ds.flying = time.Now().Add(10 * time.Since(began))
		return false, false
	}
	isForeign := func(u sharers.Use) bool { return u.PID != pid || u.Way == sharers.Parked }
	ds.alone[fd] = false
	for i, t := range opens {
		n := int32(t.Open.FD)
		_, answer := found.Answer(i, isForeign)
		if answer == sharers.Alone && sharers.FileAt(ds.path(n)) == t.File {
			ds.alone[n] = true
		}
	}
	_, rivals := found.Answer(len(opens), func(u sharers.Use) bool {
		if u.PID == pid {
			return u.FD != int(fd)
		}
		return u.Reads
	})
	return rivals == sharers.Alone && pipe != sharers.Target{} && pipe == ds.pipeOf(fd), true
}

// openFiles returns the open files that a survey for the descriptor asked examines.
func (ds *descriptors) openFiles(asked int32) (targets []sharers.Target) {
	calm := ds.areCalm()
	fds, _ := procfs.Default.FDNumbers(ds.s.PID) // empty if the process has ended
	for _, fd := range fds {
		if fd != int(asked) && (!calm || fd >= mostSurveyed) {
			continue
		}
		file := sharers.FileAt(ds.path(int32(fd)))
		if file != (sharers.File{}) {
			targets = append(targets, sharers.Target{File: file, Open: sharers.Descriptor{PID: ds.s.PID, FD: fd}})
		}
	}
	return targets
}

// pipeOf returns the pipe of fd with both of its ends. It is zero for any other file, also for a FIFO.
func (ds *descriptors) pipeOf(fd int32) sharers.Target {
	link, _ := os.Readlink(ds.path(fd)) // empty if fd is closed
	if !strings.HasPrefix(link, "pipe:") {
		return sharers.Target{}
	}
	return sharers.Target{File: sharers.FileAt(ds.path(fd))}
}

// pipeWriters returns the processes that have the writing end of the pipe fd.
func (ds *descriptors) pipeWriters(fd int32) (pids []int) {
	found := sharers.Find(sharers.Query{Targets: []sharers.Target{ds.pipeOf(fd)}, Skip: []int{os.Getpid()}, Rough: true})
	for _, u := range found.Uses[0] {
		if u.Way == sharers.Opened && !u.Reads && !slices.Contains(pids, u.PID) {
			pids = append(pids, u.PID)
		}
	}
	return pids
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
