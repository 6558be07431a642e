package abi

// Timeout says where a system call has its relative timeout. It covers the calls that fail with
// EINTR after a stop even if no handler runs (signal(7)).
type Timeout uint8

// The kinds of Timeout.
const (
	TimeoutNone    Timeout = iota // the call is not one of those that fail with EINTR after a stop
	TimeoutMillis                 // the fourth argument, in milliseconds
	TimeoutThird                  // the third argument points to a timespec
	TimeoutFourth                 // the fourth argument points to a timespec
	TimeoutFifth                  // the fifth argument points to a timespec
	TimeoutReceive                // SO_RCVTIMEO of the socket that is the first argument
	TimeoutSend                   // SO_SNDTIMEO of the socket that is the first argument
	TimeoutNever                  // the call has no timeout
)

// WaitsAtSysV reports whether call nr can wait for a System V semaphore or message queue. If the object is
// removed, a call that waits fails with EIDRM, but a later call with EINVAL.
func WaitsAtSysV(nr uint64) bool {
	const semop, msgsnd, msgrcv, semtimedop = 65, 69, 70, 220
	return nr == semop || nr == semtimedop || nr == msgsnd || nr == msgrcv
}

// TimeoutOf returns the Timeout of call nr. For read, write and similar calls the result applies
// only to sockets that have a timeout.
func TimeoutOf(nr uint64) Timeout {
	switch nr {
	case SysEpollWait, SysEpollPwait:
		return TimeoutMillis
	case SysRtSigtimedwait:
		return TimeoutThird
	case SysEpollPwait2, 220: // semtimedop
		return TimeoutFourth
	case 208, 333: // io_getevents, io_pgetevents
		return TimeoutFifth
	case 0, 19, 43, 45, 47, 288, 299: // read, readv, accept, recvfrom, recvmsg, accept4, recvmmsg
		return TimeoutReceive
	case 1, 20, 40, 42, 44, 46, 307: // write, writev, sendfile, connect, sendto, sendmsg, sendmmsg
		return TimeoutSend
	case 65: // semop
		return TimeoutNever
	}
	return TimeoutNone
}
