package shadow

import (
	"errors"
	"os"
	"slices"
	"time"

	"mosix/homeproxy"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// reserve has the disk space for the writes that a host may answer early, in files without a name. An fallocate
// of the written file itself would change its mtime, and leave blocks behind its end. Shadow.mu guards it.
type reserve struct {
	ballast map[uint64]*ballast // by the ID of its mount
	rooms   map[file]uint64     // the files for which the host may have room, and their mounts
	lingers bool                // a timer will free the space, unless the host has room again
}

// ballast is the reserved space on one mount.
type ballast struct {
	*os.File
	size   int64
	needed bool // the disk is full, so owed writes take their space from here
}

const (
	// roomSize is reserved for each file: its room, and what partly used blocks and metadata take.
	roomSize = homeproxy.MaxData + homeproxy.MaxData/4
	// mostRooms limits the files whose writes a host answers at one time.
	mostRooms = 16
	// reserveLinger keeps a program that alternates between writes and other calls from reserving again and again.
	reserveLinger = time.Second
)

// reserveLocked reserves roomSize for the file f, and reports whether that has succeeded.
func (s *Shadow) reserveLocked(f kern.FileFacts) bool {
	r := &s.reserve
	if r.ballast == nil {
		r.ballast, r.rooms = map[uint64]*ballast{}, map[file]uint64{}
	}
	size := int64(roomSize)
	for other, mount := range r.rooms {
		if mount == f.Mount && other != fileOf(f) {
			size += roomSize
		}
	}
	if size > mostRooms*roomSize {
		return false
	}
	if err := r.grow(s.PID, f.Mount, size); err != nil {
		s.log.Debug("cannot reserve disk space: each write waits for home", "process", s.Process, "err", err)
		return false
	}
	r.rooms[fileOf(f)] = f.Mount
	return true
}

// grow makes sure that size bytes are reserved on a mount of process pid.
func (r *reserve) grow(pid int, mount uint64, size int64) error {
	b := r.ballast[mount]
	if b == nil {
		f, err := namelessOn(pid, mount)
		if err != nil {
			return err
		}
		b = &ballast{File: f}
		r.ballast[mount] = b
	}
	if b.size < size {
		if err := kern.Allocate(b.File, size); err != nil {
			return err
		}
		b.size = size
	}
	b.needed = false
	return nil
}

// namelessOn creates a file at the root of a mount of process pid. It waits for no file server on the way there.
func namelessOn(pid int, mount uint64) (*os.File, error) {
	all, err := procfs.Default.Mounts(pid)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(m procfs.Mount) bool { return m.ID == mount })
	if i < 0 {
		return nil, errors.New("the process does not see the mount of its file")
	}
	dir, err := kern.OpenCached(procfs.Default.Path(pid, "root"), all[i].Point, true)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if facts, err := kern.CachedOf(dir); err != nil || facts.Mount != mount {
		return nil, errors.New("no path leads to the root of the file's mount")
	}
	return kern.Nameless(dir)
}

// ballastOfLocked returns the reserved space for the owed write j, or nil if none is left.
func (s *Shadow) ballastOfLocked(j *job) *ballast {
	if !j.Owed || !homeproxy.IsWrite(j.Nr) {
		return nil
	}
	f, err := kern.Cached(s.fdPath(j.sl.tid, j.Args[0]))
	b := s.reserve.ballast[f.Mount]
	if err != nil || b == nil || b.size == 0 {
		return nil
	}
	return b
}

// needsReserveLocked is called when j has got ENOSPC. It reports whether a repetition will find room.
func (s *Shadow) needsReserveLocked(j *job) bool {
	b := s.ballastOfLocked(j)
	if b != nil {
		b.needed = true
	}
	return b != nil
}

// useReserveLocked frees the space for j just before that call, so that other writers hardly get it.
func (s *Shadow) useReserveLocked(j *job) {
	b := s.ballastOfLocked(j)
	if b == nil || !b.needed {
		return
	}
	b.size = max(b.size-int64(j.Args[2])-mem.PageSize, 0)
	if err := b.Truncate(b.size); err != nil {
		s.log.Warn("cannot use the disk space that is reserved for a write", "process", s.Process, "err", err)
	}
}

// endRoomsLocked is called for each request that is no write. The host sends it behind all owed writes, and
// forgets its room.
func (s *Shadow) endRoomsLocked() {
	r := &s.reserve
	clear(r.rooms)
	if len(r.ballast) == 0 || r.lingers {
		return
	}
	r.lingers = true
	s.kernel.After(reserveLinger, func() {
		r.lingers = false
		if len(r.rooms) == 0 {
			r.free()
		}
	})
}

func (r *reserve) free() {
	for _, b := range r.ballast {
		b.Close()
	}
	clear(r.ballast)
}
