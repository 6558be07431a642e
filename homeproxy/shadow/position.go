package shadow

import (
	"io"
	"os"

	"mosix/homeproxy"
)

// A host tracks the position of an open file locally while no other descriptor, in any process,
// shares that position. A file that the guest has just opened is unshared until a call such as dup
// or fork. No test tells reliably whether an older descriptor is shared: a copy may be on its way
// through a socket.

// descriptions records which descriptors share their file position with no other. Shadow.mu guards
// it.
type descriptions struct {
	alone map[int32]bool
	age   uint64 // incremented at the start and end of each call that may share a position
}

// sharesPositionLocked updates s.descriptions for a call that may share or replace a descriptor. It
// is called at the start and at the end of each call.
func (s *Shadow) sharesPositionLocked(nr uint32, args [6]uint64) {
	d := &s.descriptions
	fd, all := homeproxy.Shares(nr, args)
	if all {
		d.age++
		clear(d.alone)
	} else if fd >= 0 {
		d.age++
		delete(d.alone, fd)
	}
	if fd, one := homeproxy.Replaced(nr, args); one {
		d.age++
		delete(d.alone, fd)
	}
}

// positionLocked returns the file position of descriptor fd after call j, plus 1. It returns 0 if
// the host may not track the position. f is the agent's copy of fd.
func (s *Shadow) positionLocked(j *job, fd int32, f *os.File) uint64 {
	d := &s.descriptions
	if !j.Position {
		return 0
	}
	if homeproxy.Opens(j.Nr) && j.shares == d.age {
		if d.alone == nil {
			d.alone = map[int32]bool{}
		}
		d.alone[fd] = true
	}
	if !d.alone[fd] {
		return 0
	}
	at, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return 0
	}
	return uint64(at) + 1
}
