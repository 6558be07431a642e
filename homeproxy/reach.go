package homeproxy

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"mosix/internal/abi"
)

// Reach says what a call can change or notice at home. Package ledger needs it for protected guests.
type Reach uint8

// The reaches. The zero value is the safe one. From ReachesFile on, the first argument is a descriptor.
const (
	ReachesWorld    Reach = iota // anything
	ReachesNothing               // it reads the state of the process or the machine
	ReachesPath                  // it reads the state of the file that Named returns
	ReachesContent               // it maps the file that ReadsContent returns
	ReachesOpen                  // it opens a file that may exist
	ReachesWait                  // it waits, and consumes nothing but the alerts of AlertFDs
	ReachesExit                  // it ends one thread
	ReachesMapping               // it unmaps files in the shadow
	ReachesFile                  // it reads the state of its file
	ReachesFlags                 // it sets FD_CLOEXEC
	ReachesEvents                // it takes the events of an epoll descriptor
	ReachesPosition              // it reads or seeks
	ReachesWrite
	ReachesClose
	ReachesDup // it replaces the descriptor in its second argument
	ReachesSize
)

// reaches has the calls whose name decides their reach.
var reaches = func() (of [len(index)]Reach) {
	for reach, names := range map[Reach]string{
		ReachesNothing: `uname sysinfo times getrusage getrlimit getuid geteuid getgid getegid getresuid getresgid getgroups getppid getpgrp
			getpgid getsid getpriority ioprio_get capget sched_getparam sched_getscheduler sched_getattr sched_getaffinity
			sched_get_priority_max sched_get_priority_min sched_rr_get_interval clock_gettime clock_getres gettimeofday time getitimer
			timer_gettime timer_getoverrun rt_sigpending getcwd`,
		ReachesPath: `stat lstat access faccessat faccessat2 readlink readlinkat statfs getxattr lgetxattr listxattr llistxattr`,
		ReachesWait: `nanosleep clock_nanosleep poll ppoll select pselect6`,
		ReachesFile: `fstat fstatfs pread64 preadv fadvise64 readahead fgetxattr flistxattr getsockname getpeername timerfd_gettime`,

		ReachesPosition: `read readv lseek getdents getdents64`,
		ReachesWrite:    `write writev pwrite64 pwritev`,
		ReachesClose:    `close`,
		ReachesDup:      `dup2 dup3`,
		ReachesSize:     `ftruncate`,
		ReachesExit:     `exit`,
	} {
		for _, name := range strings.Fields(names) {
			of[table[slices.IndexFunc(table, func(r Row) bool { return r.Name == name })].Nr] = reach
		}
	}
	return of
}()

const (
	openCreate, openExclusive, openTruncate, openTemporary = 0x40, 0x80, 0x200, 0x400000

	nrLstat, nrReadlink, nrLgetxattr, nrLlistxattr, nrReadlinkat, nrFaccessat, nrFaccessat2 = 6, 89, 192, 195, 267, 269, 439

	nrStat, nrSelect, nrPselect, nrPpoll, nrStatx = 4, 23, 270, 271, 332
)

// ReachOf returns the reach of a request.
func ReachOf(r Request) Reach {
	const getFD, setFD, getFlags, getPipeSize = 1, 2, 3, 1032
	const foreground, window, unread, setCloexec = 0x540f, 0x5413, 0x541b, 0x5451
	a, cmd := r.Args, uint32(r.Args[1])
	switch r.Nr {
	case nrOpen, nrOpenat:
		return when(openFlags(r.Nr, a)&(openExclusive|openTemporary) == 0, ReachesOpen)
	case nrNewfstatat, nrStatx:
		if path := r.Input(a[1]); int32(a[0]) >= 0 && (len(path) == 0 || path[0] == 0) {
			return ReachesFile
		}
		return ReachesPath
	case abi.SysMmap:
		if _, _, _, piece := PieceOf(r); piece {
			return ReachesNothing
		}
		return ReachesContent
	case abi.SysMunmap:
		return ReachesMapping
	case abi.SysPrlimit:
		return when(a[2] == 0, ReachesNothing)
	case abi.SysEpollWait, abi.SysEpollPwait:
		return when(int32(a[2]) > 0, ReachesEvents)
	case nrFcntl:
		if cmd == setFD {
			return ReachesFlags
		}
		return when(cmd == getFD || cmd == getFlags || cmd == getPipeSize, ReachesFile)
	case nrIoctl:
		if cmd == setCloexec {
			return ReachesFlags
		}
		return when(AsksTerminal(r.Nr, a) || cmd == foreground || cmd == window || cmd == unread, ReachesFile)
	}
	if int(r.Nr) < len(reaches) {
		return reaches[r.Nr]
	}
	return ReachesWorld
}

func when(yes bool, r Reach) Reach {
	if yes {
		return r
	}
	return ReachesWorld
}

// Input returns the input of r at the address at, or nil.
func (r Request) Input(at uint64) []byte {
	for _, b := range r.In {
		if uint64(b.Addr) == at {
			return b.Data
		}
	}
	return nil
}

// IsWrite reports whether the call nr is write, writev, pwrite64 or pwritev.
func IsWrite(nr uint32) bool { return int(nr) < len(reaches) && reaches[nr] == ReachesWrite }

// Tells reports whether r is an lseek that only asks for the position.
func Tells(r Request) bool { return r.Nr == nrLseek && r.Args[1] == 0 && uint32(r.Args[2]) == seekCur }

// Accesses reports whether r reads from the file of its first argument.
func Accesses(r Request) bool {
	const pread, preadv = 17, 295
	return r.Nr == pread || r.Nr == preadv || r.Nr != nrLseek && ReachOf(r) == ReachesPosition
}

// ReadsContent returns the descriptor whose file r reads or maps. That can set the atime of the file.
func ReadsContent(r Request) (fd int32, ok bool) {
	if r.Nr == abi.SysMmap {
		_, _, _, piece := PieceOf(r)
		return int32(r.Args[4]), !piece && r.Args[3]&abi.MapAnonymous == 0
	}
	return int32(r.Args[0]), Accesses(r) && !(Reads(r.Nr) && r.Args[2] == 0)
}

// MayReopen reports whether r is an open that may reach a descriptor of the process, as /dev/stdin does.
func MayReopen(r Request) bool {
	const access, writeOnly = 3, 1
	if r.Nr != nrOpen && r.Nr != nrOpenat {
		return Opens(r.Nr)
	}
	_, path, _ := Named(r)
	return openFlags(r.Nr, r.Args)&access != writeOnly || bytes.HasPrefix(path, []byte("/dev/")) || bytes.HasPrefix(path, []byte("/proc/"))
}

// Creates reports whether the open r has O_CREAT.
func Creates(r Request) bool { return openFlags(r.Nr, r.Args)&openCreate != 0 }

// Truncates reports whether the open r has O_TRUNC.
func Truncates(r Request) bool { return openFlags(r.Nr, r.Args)&openTruncate != 0 }

// Stats reports whether the call nr is one of the forms of stat that take a path.
func Stats(nr uint32) bool {
	return nr == nrStat || nr == nrLstat || nr == nrNewfstatat || nr == nrStatx
}

// Named returns the directory and the path of r, whose reach is ReachesPath or ReachesOpen. follows says that r
// follows a link at the end of that path.
func Named(r Request) (dir uint64, path []byte, follows bool) {
	const atWorkingDirectory, noFollow, atNoFollow = ^uint64(99), 0x20000, 0x100
	switch a := r.Args; r.Nr {
	case nrOpenat:
		return a[0], r.Input(a[1]), a[2]&noFollow == 0
	case nrNewfstatat, nrFaccessat2:
		return a[0], r.Input(a[1]), a[3]&atNoFollow == 0
	case nrStatx:
		return a[0], r.Input(a[1]), a[2]&atNoFollow == 0
	case nrFaccessat, nrReadlinkat:
		return a[0], r.Input(a[1]), r.Nr == nrFaccessat
	case nrOpen:
		return atWorkingDirectory, r.Input(a[0]), a[1]&noFollow == 0
	case nrLstat, nrReadlink, nrLgetxattr, nrLlistxattr:
		return atWorkingDirectory, r.Input(a[0]), false
	default:
		return atWorkingDirectory, r.Input(a[0]), true
	}
}

// Uses reports whether r has the descriptor fd as an argument, or closes a range of descriptors.
func Uses(r Request, fd int32) bool {
	for i, a := range Lookup(r.Nr).argsOf(r.Args) {
		if a.Kind == FD && int32(r.Args[i]) == fd {
			return true
		}
	}
	replaced, one := Replaced(r.Nr, r.Args)
	return one && replaced == fd || r.Nr == nrCloseRange
}

// ActsAtHome reports whether a call of class Both has an effect at home that must not happen twice.
// The other calls of that class can begin again.
func ActsAtHome(nr uint32) bool {
	switch nr {
	case abi.SysTkill, abi.SysTgkill, abi.SysRtSigqueueinfo, abi.SysRtTgsigqueue, abi.SysPrlimit:
		return true
	}
	return false
}

// OwnMask returns the signal mask that a call such as ppoll has in its inputs, or nil. args are the thread's.
func OwnMask(r Request, args [6]uint64) *uint64 {
	le := binary.LittleEndian
	input := func(at uint64, size int) []byte {
		for _, b := range r.In {
			if uint64(b.Addr) == at && len(b.Data) == size {
				return b.Data
			}
		}
		return nil
	}
	var b []byte
	switch r.Nr {
	case nrPpoll:
		b = input(args[3], 8)
	case abi.SysEpollPwait, abi.SysEpollPwait2:
		b = input(args[4], 8)
	case nrPselect:
		if pair := input(args[5], 16); pair != nil {
			b = input(le.Uint64(pair), 8)
		}
	}
	if b == nil {
		return nil
	}
	return new(le.Uint64(b) &^ (abi.SigBit(abi.SIGKILL) | abi.SigBit(abi.SIGSTOP)))
}

// Awaited returns the signals for which r waits, if it is an rt_sigtimedwait.
func (r Request) Awaited() (set uint64) {
	if r.Nr == abi.SysRtSigtimedwait && len(r.In) > 0 && len(r.In[0].Data) == 8 {
		set = binary.LittleEndian.Uint64(r.In[0].Data)
	}
	return set
}

// Edges has EPOLLET, EPOLLONESHOT and EPOLLPRI. A wait may consume the events of an entry with one of them.
const Edges = 3<<30 | eventPriority

// MayAddEdges reports whether r is an epoll_ctl with such a flag.
func MayAddEdges(r Request) bool {
	event := r.Input(r.Args[3])
	return r.Nr == abi.SysEpollCtl && len(event) >= 4 && binary.LittleEndian.Uint32(event)&Edges != 0
}
