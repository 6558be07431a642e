package shadow

import (
	"os"
	"time"

	"mosix/homeproxy"
	"mosix/internal/procfs"
	"mosix/internal/sharers"
)

// To find the other users of a file, home must search all descriptors of the machine. On a desktop that takes
// up to 0.1 s. So one survey answers for many descriptors of a process.

// mostSurveyed limits them: each is compared with every descriptor that has the same inode, as all eventfds have.
const mostSurveyed = 64

// survey notes the answer of Alone for fd, unless a socket may hide a descriptor. It also notes which other
// descriptors are alone, unless a call may be changing them.
func (ds *descriptors) survey(fd int32) {
	if sharers.ParentShares(ds.s.PID, int(fd)) { // as in a pool, whose other workers wait for this call
		ds.alone[fd] = false
		return
	}
	began := time.Now()
	if began.Before(ds.flying) {
		return
	}
	pid := ds.s.PID
	opens := ds.openFiles(fd)
	found := sharers.Find(sharers.Query{Targets: opens, Skip: []int{os.Getpid()}, Origin: pid})
	if found.Hidden {
		ds.flying = time.Now().Add(10 * time.Since(began))
		return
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
