package procfs

import (
	"bytes"
	"strconv"
)

// RingName is the name of a descriptor or an area of io_uring.
const RingName = "anon_inode:[io_uring]"

// Ring describes an instance of io_uring.
type Ring struct {
	Inode uint64
	Busy  string // what the kernel may be doing for it; "": nothing
}

// ParseRing parses the fdinfo of a ring.
func ParseRing(b []byte) (r Ring, err error) {
	count, polls := map[string]int64{}, false
	err = eachKey(b, func(key []byte, s *scanner) {
		switch k := string(key); k {
		case "ino", "CachedSqHead", "CachedCqTail", "SqThread", "UserBufs":
			count[k] = s.int()
		case "PollList":
			polls = true
		}
	})
	switch r.Inode = uint64(count["ino"]); {
	case len(count) < 5 || !polls:
		r.Busy = "this kernel does not show its state"
	case count["SqThread"] >= 0:
		r.Busy = "a thread of the kernel polls it"
	case count["UserBufs"] > 0:
		r.Busy = "it has registered buffers"
	case count["CachedSqHead"] != count["CachedCqTail"], bytes.Contains(b, []byte(" op=")):
		r.Busy = "a request is in flight"
	}
	return r, err
}

// Rings describes the rings among the descriptors fds of a process.
func (fs FS) Rings(pid int, fds []FD) (rings []Ring, err error) {
	for _, fd := range fds {
		if fd.Link == RingName {
			r, err := read(fs, pid, ParseRing, "fdinfo", strconv.Itoa(fd.N))
			if err != nil {
				return nil, err
			}
			rings = append(rings, r)
		}
	}
	return rings, nil
}
