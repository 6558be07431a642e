package procfs

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// FDState is the part of /proc/PID/fdinfo/N that only some kinds of files have.
type FDState struct {
	Count     uint64 // of an eventfd
	Semaphore bool   // EFD_SEMAPHORE; shown since Linux 6.5
	Watches   []EpollWatch
	Locks     []FileLock
}

// EpollWatch is an entry of an epoll instance.
type EpollWatch struct {
	FD          int
	Events      uint32
	Data, Inode uint64
}

// FileLock is a lock that a process holds through a descriptor.
type FileLock struct {
	Kind          string // FLOCK, POSIX, OFDLCK or LEASE
	Write         bool
	Start, Length int64 // a Length of 0 means up to the end
}

// FDState reads /proc/PID/fdinfo/N.
func (fs FS) FDState(pid, fd int) (FDState, error) {
	return read(fs, pid, ParseFDState, "fdinfo", strconv.Itoa(fd))
}

// ParseFDState parses /proc/PID/fdinfo/N.
func ParseFDState(b []byte) (s FDState, err error) {
	for line := range strings.Lines(string(b)) {
		switch key, value, _ := strings.Cut(line, ":"); key {
		case "eventfd-count":
			_, err = fmt.Sscanf(value, "%x", &s.Count)
		case "eventfd-semaphore":
			s.Semaphore = strings.TrimSpace(value) == "1"
		case "tfd":
			var w EpollWatch
			_, err = fmt.Sscanf(value, "%d events: %x data: %x pos:%d ino:%x", &w.FD, &w.Events, &w.Data, new(int64), &w.Inode)
			s.Watches = append(s.Watches, w)
		case "lock":
			var l FileLock
			var skip, access, end string
			_, err = fmt.Sscan(value, &skip, &l.Kind, &skip, &access, &skip, &skip, &l.Start, &end)
			if last, err := strconv.ParseInt(end, 10, 64); err == nil { // otherwise it is EOF
				l.Length = last - l.Start + 1
			}
			l.Write = access == "WRITE"
			s.Locks = append(s.Locks, l)
		}
		if err != nil {
			return s, fmt.Errorf("%q: %w", line, err)
		}
	}
	return s, nil
}

// AllChildren returns the children of all threads of process pid, ascending.
func (fs FS) AllChildren(pid int) (out []int) {
	tids, _ := fs.Tasks(pid) // a process or thread can end at any time
	for _, tid := range tids {
		children, _ := fs.Children(pid, tid)
		out = append(out, children...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// Tree returns process pid and its descendants, each after its parent.
func (fs FS) Tree(pid int) []int {
	out := []int{pid}
	for i := 0; i < len(out); i++ {
		out = append(out, fs.AllChildren(out[i])...)
	}
	return out
}

// Descends reports whether process pid is the process ancestor, or one of its descendants.
func (fs FS) Descends(pid, ancestor int) bool {
	for pid > 0 && pid != ancestor {
		st, _ := fs.Stat(pid) // PPID is 0 if the process has ended
		pid = st.PPID
	}
	return pid > 0
}
