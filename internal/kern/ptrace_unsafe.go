package kern

import (
	"math"
	"runtime"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/xsave"
)

// Options of PTRACE_SEIZE, and events of a stop.
const (
	OptTraceFork     = unix.PTRACE_O_TRACEFORK
	OptTraceVfork    = unix.PTRACE_O_TRACEVFORK
	OptTraceClone    = unix.PTRACE_O_TRACECLONE
	OptTraceExec     = unix.PTRACE_O_TRACEEXEC
	OptExitKill      = unix.PTRACE_O_EXITKILL
	OptSuspendFilter = unix.PTRACE_O_SUSPEND_SECCOMP

	EventFork  = unix.PTRACE_EVENT_FORK
	EventVfork = unix.PTRACE_EVENT_VFORK
	EventClone = unix.PTRACE_EVENT_CLONE
	EventExec  = unix.PTRACE_EVENT_EXEC
	EventStop  = unix.PTRACE_EVENT_STOP

	ptraceGetSigMask  = 0x420a
	ptraceSetSigMask  = 0x420b
	ptraceSeize       = 0x4206
	ptraceInterrupt   = 0x4207
	ptraceListen      = 0x4208
	ptracePeekSiginfo = 0x4209
	ptraceGetRseq     = 0x420f
	ntX86XState       = 0x202
)

func ptrace(what string, req, tid int, addr uintptr, data unsafe.Pointer) error {
	_, _, e := unix.RawSyscall6(unix.SYS_PTRACE, uintptr(req), uintptr(tid), addr, uintptr(data), 0, 0)
	return wrap(what, tid, e)
}

// sysGood is an option of every tracee. Without it, a thread gets SIGTRAP if its tracer dies during a
// syscall-stop.
const sysGood = unix.PTRACE_O_TRACESYSGOOD

// Seize attaches to tid without stopping it. It waits for an execve of that process.
func Seize(tid, options int) error {
	_, _, e := unix.Syscall6(unix.SYS_PTRACE, ptraceSeize, uintptr(tid), 0, uintptr(options|sysGood), 0, 0)
	return wrap("ptrace seize", tid, e)
}

// Interrupt asks a seized thread to stop.
func Interrupt(tid int) error { return ptrace("ptrace interrupt", ptraceInterrupt, tid, 0, nil) }

// BeforeChange is the fault point before each request that resumes a thread, or changes its registers
// or mask. An error is ignored.
var BeforeChange = fault.Register("ptrace-before-change")

func ptraceSig(what string, req, tid, sig int) error {
	_ = BeforeChange.Hit()
	_, _, e := unix.RawSyscall6(unix.SYS_PTRACE, uintptr(req), uintptr(tid), 0, uintptr(sig), 0, 0)
	return wrap(what, tid, e)
}

// Cont resumes a stopped thread. If the thread stopped for a signal, sig is delivered; 0 delivers
// no signal.
func Cont(tid, sig int) error { return ptraceSig("ptrace cont", unix.PTRACE_CONT, tid, sig) }

// ToCall resumes a stopped thread until it next enters or leaves a system call. sig is as in Cont.
func ToCall(tid, sig int) error {
	return ptraceSig("ptrace syscall", unix.PTRACE_SYSCALL, tid, sig)
}

// Step lets a stopped thread execute one instruction. sig is as in Cont.
func Step(tid, sig int) error { return ptraceSig("ptrace step", unix.PTRACE_SINGLESTEP, tid, sig) }

// Detach stops tracing a stopped thread and resumes it. sig is as in Cont.
func Detach(tid, sig int) error { return ptraceSig("ptrace detach", unix.PTRACE_DETACH, tid, sig) }

// Listen leaves a thread in its group-stop, but lets a SIGCONT end that stop (PTRACE_LISTEN).
func Listen(tid int) error { return ptrace("ptrace listen", ptraceListen, tid, 0, nil) }

// SetOptions changes the options of a stopped thread.
func SetOptions(tid, options int) error {
	return ptraceSig("ptrace setoptions", unix.PTRACE_SETOPTIONS, tid, options|sysGood)
}

// Dispatches reports whether the stopped thread tid handles its own system calls
// (PR_SET_SYSCALL_USER_DISPATCH). It returns false if the kernel cannot report this setting.
func Dispatches(tid int) bool {
	const getDispatch = 0x4211
	var c [4]uint64 // mode, selector, offset, length
	_, _, e := unix.RawSyscall6(unix.SYS_PTRACE, getDispatch, uintptr(tid), unsafe.Sizeof(c), uintptr(unsafe.Pointer(&c)), 0, 0)
	return e == 0 && c[0] != 0
}

// EventMsg returns the message of the last event. For fork, vfork and clone it is the TID of the
// new thread.
func EventMsg(tid int) (uint64, error) {
	var m uint64
	err := ptrace("ptrace geteventmsg", unix.PTRACE_GETEVENTMSG, tid, 0, unsafe.Pointer(&m))
	return m, err
}

// AtCall reports whether a thread in a syscall-stop enters the call, and whether that is a call of
// the 64-bit ABI.
func AtCall(tid int) (entry, native bool) {
	var info struct{ op, arch uint32 } // the start of struct ptrace_syscall_info
	err := ptrace("ptrace get_syscall_info", unix.PTRACE_GET_SYSCALL_INFO, tid, unsafe.Sizeof(info), unsafe.Pointer(&info))
	return err == nil && info.op&0xff == unix.PTRACE_SYSCALL_INFO_ENTRY, info.arch == unix.AUDIT_ARCH_X86_64
}

// GetRegs reads the general registers.
func GetRegs(tid int) (r abi.Regs, err error) {
	err = ptrace("ptrace getregs", unix.PTRACE_GETREGS, tid, 0, unsafe.Pointer(&r))
	return
}

// SetRegs writes the general registers.
func SetRegs(tid int, r *abi.Regs) error {
	_ = BeforeChange.Hit()
	return ptrace("ptrace setregs", unix.PTRACE_SETREGS, tid, 0, unsafe.Pointer(r))
}

// GetXState reads the whole extended state (x87, SSE, AVX, AVX-512, PKRU, …) in the processor's
// XSAVE layout.
func GetXState(tid int) (xsave.Area, error) {
	b := make([]byte, 16384)
	iov := unix.Iovec{Base: &b[0], Len: uint64(len(b))}
	err := ptrace("ptrace getregset", unix.PTRACE_GETREGSET, tid, ntX86XState, unsafe.Pointer(&iov))
	return b[:iov.Len:iov.Len], err
}

// SetXState writes the extended state, which has the layout of GetXState.
func SetXState(tid int, b xsave.Area) error {
	iov := unix.Iovec{Base: &b[0], Len: uint64(len(b))}
	err := ptrace("ptrace setregset", unix.PTRACE_SETREGSET, tid, ntX86XState, unsafe.Pointer(&iov))
	runtime.KeepAlive(b)
	return err
}

// TrapsCPUID reports whether this machine can let CPUID raise SIGSEGV.
func TrapsCPUID() bool {
	_, _, e := unix.RawSyscall(unix.SYS_ARCH_PRCTL, abi.ArchSetCPUID, 1, 0) // 1 changes nothing
	return e == 0
}

// GetSigMask reads the mask of blocked signals.
func GetSigMask(tid int) (m uint64, err error) {
	err = ptrace("ptrace getsigmask", ptraceGetSigMask, tid, 8, unsafe.Pointer(&m))
	return
}

// SetSigMask writes the mask of blocked signals.
func SetSigMask(tid int, m uint64) error {
	_ = BeforeChange.Hit()
	return ptrace("ptrace setsigmask", ptraceSetSigMask, tid, 8, unsafe.Pointer(&m))
}

// GetSiginfo reads the siginfo of the signal that a thread stopped for.
func GetSiginfo(tid int) (s abi.Siginfo, err error) {
	err = ptrace("ptrace getsiginfo", unix.PTRACE_GETSIGINFO, tid, 0, unsafe.Pointer(&s))
	return
}

// PeekSiginfo returns the pending signals of the thread or, if shared is true, of its process. The
// signals stay pending.
func PeekSiginfo(tid int, shared bool) ([]abi.Siginfo, error) {
	return PeekUntil(tid, shared, math.MaxInt)
}

// PeekUntil is PeekSiginfo, but stops once it has more than most signals. The kernel walks the queue
// from its head for each signal, so the time grows with the square of their number.
func PeekUntil(tid int, shared bool, most int) (all []abi.Siginfo, err error) {
	for len(all) <= most {
		some, err := PeekSome(tid, shared, len(all))
		if len(some) == 0 { // only that marks the end: a signal to this thread makes the kernel return early
			return all, err
		}
		all = append(all, some...)
	}
	return all, nil
}

// PeekSome is PeekSiginfo for at most 32 signals, after the first skip.
func PeekSome(tid int, shared bool, skip int) ([]abi.Siginfo, error) {
	var buf [32]abi.Siginfo
	a := struct {
		off   uint64
		flags uint32
		nr    int32
	}{off: uint64(skip), nr: int32(len(buf))}
	if shared {
		a.flags = 1
	}
	n, _, e := unix.RawSyscall6(unix.SYS_PTRACE, ptracePeekSiginfo, uintptr(tid), uintptr(unsafe.Pointer(&a)), uintptr(unsafe.Pointer(&buf)), 0, 0)
	if e != 0 {
		return nil, wrap("ptrace peeksiginfo", tid, e)
	}
	return slices.Clone(buf[:n]), nil
}

// Rseq is a thread's registered area of restartable sequences.
type Rseq struct {
	Addr uint64
	Size uint32
	Sig  uint32
	_    [2]uint32
}

// GetRseq reads the rseq registration of a stopped thread. Addr is 0 if it has none.
func GetRseq(tid int) (r Rseq, err error) {
	err = ptrace("ptrace get rseq", ptraceGetRseq, tid, unsafe.Sizeof(r), unsafe.Pointer(&r))
	return
}

// RobustList reads the head of a thread's list of robust futexes.
func RobustList(tid int) (head, size uint64, err error) {
	_, _, e := unix.RawSyscall(unix.SYS_GET_ROBUST_LIST, uintptr(tid), uintptr(unsafe.Pointer(&head)), uintptr(unsafe.Pointer(&size)))
	return head, size, wrap("get_robust_list", tid, e)
}

// Wait waits for a state change of tid (-1: any child or tracee of the calling thread). It returns
// the TID and the wait status. flags is 0 or WNoHang.
func Wait(tid, flags int) (int, int, error) { return wait(tid, unix.WALL|flags) }

// PeekStop is like Wait, but leaves the change for Wait. code is the status of a ptrace stop, shifted
// right by 8 bits, and 0 for any other change.
func PeekStop(tid, flags int) (changed bool, code int, err error) {
	const trapped = 4 // CLD_TRAPPED
	var si struct {
		_, _, code, _, pid, _, status int32
		_                             [100]byte
	}
	for {
		_, _, e := unix.Syscall6(unix.SYS_WAITID, unix.P_PID, uintptr(tid), uintptr(unsafe.Pointer(&si)), uintptr(unix.WALL|unix.WEXITED|unix.WNOWAIT|flags), 0, 0)
		if e == unix.EINTR {
			continue
		}
		if si.code == trapped {
			code = int(si.status)
		}
		return si.pid != 0, code, wrap("waitid", tid, e)
	}
}

// WaitTracee is like Wait for any tracee of the calling thread. It reaps no ordinary child.
func WaitTracee() (int, int, error) { return wait(-1, unix.WCLONE|unix.WNOTHREAD) }

// Traces reports whether the calling thread has a tracee or a child.
func Traces() bool {
	return unix.Waitid(unix.P_ALL, 0, new(unix.Siginfo), unix.WALL|unix.WNOTHREAD|unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) != unix.ECHILD
}

func wait(tid, flags int) (int, int, error) {
	var st int32
	for {
		n, _, e := unix.Syscall6(unix.SYS_WAIT4, uintptr(tid), uintptr(unsafe.Pointer(&st)), uintptr(flags), 0, 0, 0)
		if e == unix.EINTR {
			continue
		}
		return int(n), int(st), wrap("wait4", tid, e)
	}
}

// WNoHang makes Wait return at once, with TID 0, if nothing has changed.
const WNoHang = unix.WNOHANG

// SeccompFilters returns the seccomp filters of a stopped thread, the newest first.
func SeccompFilters(tid int) (programs [][]byte, err error) {
	for i := uintptr(0); ; i++ {
		_, _, e := unix.RawSyscall6(unix.SYS_PTRACE, unix.PTRACE_SECCOMP_GET_FILTER, uintptr(tid), i, 0, 0, 0)
		if e == unix.EINVAL || e == unix.ENOENT { // it has none, or no more
			slices.Reverse(programs)
			return programs, nil
		}
		var n uintptr
		b := make([]byte, unix.BPF_MAXINSNS*unix.SizeofSockFilter)
		if e == 0 {
			n, _, e = unix.RawSyscall6(unix.SYS_PTRACE, unix.PTRACE_SECCOMP_GET_FILTER, uintptr(tid), i, uintptr(unsafe.Pointer(&b[0])), 0, 0)
		}
		if e != 0 {
			return nil, wrap("read the seccomp filter", tid, e)
		}
		programs = append(programs, slices.Clone(b[:n*unix.SizeofSockFilter]))
	}
}
