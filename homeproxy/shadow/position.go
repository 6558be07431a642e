package shadow

import (
	"errors"
	"io"
	"os"
	"time"

	"mosix/homeproxy"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// A host tracks the position of an open file locally while no other descriptor, in any process,
// shares that position. A file that the guest has just opened is unshared until a call such as dup
// or fork. For other files the agent compares the descriptors of all processes.

// descriptions records which descriptors share their file position with no other. Shadow.mu guards
// it.
type descriptions struct {
	alone  map[int32]bool
	age    uint64 // incremented at the start and end of each call that may share a position
	looked map[int32]look
}

// look records when a descriptor was last compared with the descriptors of all processes.
type look struct {
	at    time.Time
	pause time.Duration // minimum time until the next comparison
}

const (
	firstLook = time.Second
	lastLook  = time.Minute
)

// sharesPositionLocked updates s.descriptions for a call that may share or replace a descriptor. It
// is called at the start and at the end of each call.
func (s *Shadow) sharesPositionLocked(nr uint32, args [6]uint64) {
	d := &s.descriptions
	fd, all := homeproxy.Shares(nr, args)
	if all {
		d.age++
		clear(d.alone)
		clear(d.looked)
	} else if fd >= 0 {
		d.age++
		delete(d.alone, fd)
	}
	if fd, one := homeproxy.Replaced(nr, args); one {
		d.age++
		delete(d.alone, fd)
		delete(d.looked, fd)
	}
}

// positionLocked returns the file position of descriptor fd after call j, plus 1. It returns 0 if
// the host may not track the position. f is the agent's copy of fd.
func (s *Shadow) positionLocked(j *job, fd int32, f *os.File) uint64 {
	d := &s.descriptions
	if !j.position {
		return 0
	}
	if homeproxy.Opens(j.nr) && j.shares == d.age {
		if d.alone == nil {
			d.alone, d.looked = map[int32]bool{}, map[int32]look{}
		}
		d.alone[fd] = true
	}
	if !d.alone[fd] {
		s.lookLocked(fd)
		return 0
	}
	at, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return 0
	}
	return uint64(at) + 1
}

// lookLocked starts a background check of whether descriptor fd shares its position. Later calls
// use the result.
func (s *Shadow) lookLocked(fd int32) {
	d := &s.descriptions
	l := d.looked[fd]
	if s.closed || time.Since(l.at) < l.pause {
		return
	}
	if d.looked == nil {
		d.alone, d.looked = map[int32]bool{}, map[int32]look{}
	}
	d.looked[fd] = look{time.Now(), min(max(2*l.pause, firstLook), lastLook)}
	age := d.age
	s.wg.Add(1)
	go func() {
		defer s.wg.Done()
		alone := isAloneWith(s.PID, int(fd), os.Getpid())
		s.mu.Lock()
		defer s.mu.Unlock()
		if alone && d.age == age {
			d.alone[fd] = true
		}
	}()
}

// isAloneWith reports whether descriptor fd of process pid is the only descriptor of its open file
// description. It skips the process with the PID agent, which holds only temporary copies.
func isAloneWith(pid, fd, agent int) bool {
	pids, err := procfs.Default.PIDs()
	if err != nil {
		return false
	}
	for _, other := range pids {
		if other == agent {
			continue
		}
		fds, err := procfs.Default.Descriptors(other)
		if err != nil && !kern.IsGone(err) && !errors.Is(err, os.ErrNotExist) {
			return false
		}
		for _, n := range fds {
			if other == pid && n == fd {
				continue
			}
			if same, err := kern.SameFile(pid, fd, other, n); same || err != nil && !kern.IsGone(err) && !errors.Is(err, kern.EBADF) {
				return false
			}
		}
	}
	return true
}
