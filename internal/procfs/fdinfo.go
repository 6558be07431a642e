package procfs

import (
	"fmt"
	"slices"
)

// FDInfo is /proc/PID/fdinfo/N.
type FDInfo struct {
	Pos      uint64
	Flags    uint64 // flags of open(2), including O_CLOEXEC
	SigMask  uint64 // the signals of a signalfd
	PID      int    // the task of a pidfd; -1 if it has ended
	InFlight uint64 // descriptors that wait in a Unix socket
	FDState
}

// Readable reports whether the descriptor was opened for reading.
func (f FDInfo) Readable() bool { return f.Flags&3 == 0 || f.Flags&3 == 2 }

// Writable reports whether the descriptor can write.
func (f FDInfo) Writable() bool { return f.Flags&3 == 1 || f.Flags&3 == 2 }

// FDState is the part of /proc/PID/fdinfo/N that only some kinds of files have.
type FDState struct {
	Count      uint64 // of an eventfd
	Semaphore  bool   // EFD_SEMAPHORE; shown since Linux 6.5
	Counter    bool   // it is known to be an eventfd without EFD_SEMAPHORE
	Watches    []EpollWatch
	Locks      []FileLock
	Marks      []Mark
	Timer      TimerFD
	Registered bool // an io_uring has registered files or personalities
}

// TimerFD is the state of a timerfd. Times are in ns.
type TimerFD struct {
	Clock, Flags   int
	Left, Interval int64
	Ticks          uint64
}

// timespec reads "(seconds, nanoseconds)".
func (s *scanner) timespec() int64 {
	var sec, nsec int64
	if _, err := fmt.Sscanf(string(s.rest()), "(%d, %d)", &sec, &nsec); err != nil {
		s.err = err
	}
	return sec*1e9 + nsec
}

// Mark is a watch of inotify or fanotify.
type Mark struct {
	Inode, Events uint64
	Dev           Dev    // of the file system, as in mountinfo; zero for a mark on a mount
	Mount         uint64 // the mount ID, for a mark on a mount
}

// WholeMount is the Inode of a fanotify mark on a mount or a file system.
const WholeMount = 0

// kernelDev decodes the kernel's internal form of a device number.
func kernelDev(n uint64) Dev { return Dev{Major: uint32(n >> 20), Minor: uint32(n & 0xfffff)} }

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

// ParseFDInfo parses /proc/PID/fdinfo/N. ParseRing reads what io_uring adds to it.
func ParseFDInfo(b []byte) (f FDInfo, err error) {
	seen := false
	err = eachKey(b, func(key []byte, s *scanner) {
		switch string(key) {
		case "pos":
			f.Pos = uint64(s.int())
		case "flags":
			f.Flags, seen = s.octal(), true
		case "Pid":
			f.PID = int(s.int())
		case "scm_fds":
			f.InFlight = s.uint()
		case "sigmask":
			f.SigMask = s.mask()
		case "eventfd-count":
			f.Count = s.hexAfter("")
		case "eventfd-semaphore":
			f.Semaphore = s.uint() == 1
			f.Counter = !f.Semaphore
		case "clockid":
			f.Timer.Clock = int(s.int())
		case "ticks":
			f.Timer.Ticks = s.uint()
		case "settime flags":
			f.Timer.Flags = int(s.octal())
		case "it_value":
			f.Timer.Left = s.timespec()
		case "it_interval":
			f.Timer.Interval = s.timespec()
		case "UserFiles", "Personalities":
			f.Registered = f.Registered || string(s.rest()) != "0"
		case "tfd":
			f.Watches = append(f.Watches, EpollWatch{int(s.int()), uint32(s.hexAfter("events:")), s.hexAfter("data:"), s.hexAfter("ino:")})
		case "inotify wd":
			f.Marks = append(f.Marks, Mark{Inode: s.hexAfter("ino:"), Dev: kernelDev(s.hexAfter("sdev:")), Events: s.hexAfter(" mask:")})
		case "fanotify ino":
			f.Marks = append(f.Marks, Mark{Inode: s.hex(), Dev: kernelDev(s.hexAfter("sdev:")), Events: s.hexAfter(" mask:")})
		case "fanotify mnt_id":
			f.Marks = append(f.Marks, Mark{Mount: s.hex(), Events: s.hexAfter(" mask:")})
		case "fanotify sdev":
			f.Marks = append(f.Marks, Mark{Dev: kernelDev(s.hex()), Events: s.hexAfter(" mask:")})
		case "lock": // 1: POSIX  ADVISORY  WRITE 359 00:13:11691 1 EOF
			s.skip(1)
			l := FileLock{Kind: string(s.token())}
			s.skip(1)
			l.Write = string(s.token()) == "WRITE"
			s.skip(2)
			if l.Start = s.int(); string(s.rest()) != "EOF" {
				l.Length = s.int() - l.Start + 1
			}
			f.Locks = append(f.Locks, l)
		}
	})
	if err == nil && !seen {
		err = fmt.Errorf("no flags: %w", errShort)
	}
	return f, err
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
