package tracer

import (
	"sync"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// Follower sees the system calls of a process after its release, and may change their registers.
type Follower interface {
	Enter(tid int, r *abi.Regs, native bool) // native is false for a call of the 32-bit ABI
	Leave(tid int, r *abi.Regs)
	Done() bool // true ends the tracing
	Ended()     // the process has ended before Done was true
}

// followers has the followers of each OS thread of Run, by the PIDs of their processes. ptrace binds
// a process to that thread, and another thread could not take over without missing calls.
var followers sync.Map // TID → map[int]Follower

// Follow makes f follow the process once its threads are released. All threads must be held. If this
// agent ends before f is done, the kernel kills the process. A nil f has no effect.
func (p *Process) Follow(f Follower) error {
	if f == nil {
		return nil
	}
	all, _ := followers.LoadOrStore(syscall.Gettid(), map[int]Follower{})
	all.(map[int]Follower)[p.PID] = f
	p.followed = true
	p.Options = kern.OptTraceClone | kern.OptTraceExec | kern.OptExitKill
	for _, t := range p.Held() {
		if err := kern.SetOptions(t.TID, p.Options); err != nil {
			return gone(err)
		}
	}
	return nil
}

// follow serves the followers of the calling OS thread, until that thread has no tracee.
func follow() {
	v, ok := followers.LoadAndDelete(syscall.Gettid())
	if !ok {
		return
	}
	all := v.(map[int]Follower)
	for {
		tid, status, err := kern.WaitTracee()
		if err != nil {
			return
		}
		s := decode(tid, status)
		if s.Kind == Exited || s.Kind == Killed {
			if f := all[tid]; f != nil { // the leader is the last thread to be reported
				delete(all, tid)
				f.Ended()
			}
			continue
		}
		st, _ := procfs.Default.Status(tid) // empty if the thread was killed
		f := all[st.TGID]
		resume(s, f)
		if f != nil && f.Done() {
			delete(all, st.TGID)
			tids, _ := procfs.Default.Tasks(st.TGID) // empty if the process has ended
			for _, tid := range tids {
				_ = kern.Interrupt(tid) // resume detaches the thread at this stop
			}
		}
	}
}

// resume continues a thread after the stop s, or detaches it if f is nil. Errors are ignored: they
// mean that the thread was killed, which the next wait reports.
func resume(s Stop, f Follower) {
	r, _ := kern.GetRegs(s.TID)
	was, sig := r, 0
	switch {
	case s.Kind == SyscallStop && f != nil:
		if entry, native := kern.AtCall(s.TID); entry {
			f.Enter(s.TID, &r, native)
		} else {
			f.Leave(s.TID, &r)
		}
	case s.Kind == SyscallStop: // go on to a stop from which an interrupted call can restart
		_, _ = kern.Interrupt(s.TID), kern.Cont(s.TID, 0)
		return
	case s.Kind == SignalStop:
		sig = s.Signal
		fallthrough
	case s.Kind == Interrupted:
		// PTRACE_INTERRUPT, and ignored signals of a traced thread, end calls such as epoll_wait with
		// EINTR. Restart the call unless a handler runs.
		if r.OrigRAX != abi.NoCall && r.OrigRAX != abi.SysClose && int64(r.RAX) == -int64(kern.EINTR) && r.CS == abi.UserCS64 {
			r.RAX = ^uint64(abi.ERestartNoHnd - 1)
		}
	}
	if r != was {
		_ = kern.SetRegs(s.TID, &r)
	}
	switch {
	case f == nil:
		_ = kern.Detach(s.TID, sig)
	case s.Kind == GroupStop:
		_ = kern.Listen(s.TID)
	default:
		_ = kern.ToCall(s.TID, sig)
	}
}
