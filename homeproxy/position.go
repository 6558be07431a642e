package homeproxy

// An open file description has one file position, even if several descriptors or processes share
// it. While only one descriptor refers to it, the guest's host can move the position without asking
// home.

const (
	nrLseek       = 8
	nrIoctl       = 16
	nrDup         = 32
	nrSendmsg     = 46
	nrFork        = 57
	nrVfork       = 58
	nrFcntl       = 72
	nrFlock       = 73
	nrFsync       = 74
	nrFdatasync   = 75
	nrFchmod      = 91
	nrFchown      = 93
	nrReadahead   = 187
	nrFadvise     = 221
	nrPreadv      = 295
	nrStatx       = 332
	nrClone3      = 435
	nrPidfdGetfd  = 438
	dupFD         = 0
	dupFDCloexec  = 1030
	getFDFlags    = 1
	setFDFlags    = 2
	getFlags      = 3
	askTerminal   = 0x5401     // TCGETS
	askTerminal2  = 0x802c542a // TCGETS2
	setCloseExec  = 0x5451     // FIOCLEX
	seekSet       = 0
	seekCur       = 1
	seekEnd       = 2
	alwaysAllowed = 1<<31 - 1 // every file system allows files of this size
)

// Shares returns the descriptor whose position the call may share with another descriptor or
// process, or -1. all means that the call may share the position of every descriptor.
func Shares(nr uint32, args [6]uint64) (fd int32, all bool) {
	switch nr {
	case nrDup, nrDup2, nrDup3:
		return int32(args[0]), false
	case nrFcntl:
		if cmd := uint32(args[1]); cmd == dupFD || cmd == dupFDCloexec {
			return int32(args[0]), false
		}
	case nrSendmsg, nrSendmmsg, nrPidfdGetfd, nrClone, nrFork, nrVfork, nrClone3, nrExecve, nrExecveat, nrCloseRange:
		return -1, true
	}
	return -1, false
}

// NeedsPosition calls f for each descriptor whose position home must know before it makes the call.
func NeedsPosition(nr uint32, args [6]uint64, f func(fd int32)) {
	switch nr {
	case nrRead, nrLseek, nrClose, nrPread, nrFstat, nrMmap, nrFlock, nrFsync, nrFdatasync, nrFchmod, nrFchown, nrReadahead,
		nrFadvise, nrPreadv, nrNewfstatat, nrStatx:
		return // read, lseek and close are handled separately; the others ignore the position
	case nrFcntl:
		if cmd := uint32(args[1]); cmd == getFDFlags || cmd == setFDFlags || cmd == getFlags {
			return
		}
	case nrIoctl:
		if AsksTerminal(nr, args) || uint32(args[1]) == setCloseExec {
			return
		}
	}
	for i, a := range Lookup(nr).argsOf(args) {
		if a.Kind == FD {
			f(int32(args[i]))
		}
	}
}

// Concerns reports whether the call may move, share or replace the position of descriptor fd.
func Concerns(nr uint32, args [6]uint64, fd int32) bool {
	if _, all := Shares(nr, args); all {
		return true
	}
	for i, a := range Lookup(nr).argsOf(args) {
		if a.Kind == FD && int32(args[i]) == fd {
			return true
		}
	}
	return false
}

// MovesPosition reports whether the call is read, lseek or close. A host that tracks the position
// of the descriptor args[0] answers or rewrites these calls.
func MovesPosition(nr uint32) bool { return nr == nrRead || nr == nrLseek || nr == nrClose }

// ReadAt returns the pread call that is equivalent to a read at the given position.
func ReadAt(args [6]uint64, at int64) (nr uint32, same [6]uint64) {
	args[3] = uint64(at)
	return nrPread, args
}

// Seek emulates lseek on a regular file whose current position is at. f may be nil if the file's
// attributes are unknown. If ok is false, home must make the call with the arguments in same.
func (f *OpenFile) Seek(args [6]uint64, at int64) (ret int64, same [6]uint64, ok bool) {
	to := int64(args[1])
	switch uint32(args[2]) {
	case seekSet:
	case seekCur:
		to += at // an overflow makes the sum negative, which is refused below
	case seekEnd:
		if f == nil || to > 0 && f.Size()+to < to {
			return 0, args, false
		}
		to += f.Size()
	default:
		return 0, args, false
	}
	if to < 0 {
		return -einval, args, true
	}
	if to > alwaysAllowed && (f == nil || to > f.Size()) {
		args[1], args[2] = uint64(to), seekSet
		return 0, args, false
	}
	return to, args, true
}
