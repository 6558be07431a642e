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
	nrClone3      = 435
	nrPidfdGetfd  = 438
	dupFD         = 0
	dupFDCloexec  = 1030
	askTerminal   = 0x5401     // TCGETS
	askTerminal2  = 0x802c542a // TCGETS2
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
	case nrSendmsg, nrSendmmsg, nrPidfdGetfd, nrClone, nrFork, nrVfork, nrClone3, nrCloseRange:
		return -1, true
	}
	return -1, false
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

// Seek emulates lseek on the file, whose position is at. If ok is false, home must make the call.
func (f *File) Seek(args [6]uint64, at int64) (to int64, ok bool) {
	to = int64(args[1])
	switch uint32(args[2]) { // an overflow makes the sum negative
	case seekSet:
	case seekCur:
		to += at
	case seekEnd:
		to += f.Size()
	default:
		return 0, false
	}
	return to, to >= 0 && to <= max(alwaysAllowed, f.Size())
}
