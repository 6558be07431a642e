package shadow

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/freeze"
	"mosix/migrator/thaw"
)

// Values of a slot's OutLen.
const (
	cancelled = 1 // Interrupt has caused its EINTR
	// inexact says that only a process at home may get the result: Interrupt has ended a read below its minimum, or the
	// stopped shadow has not recorded the signal that the call has raised.
	inexact = 2
)

// patientTries is how often a thread may run on to begin its call.
const patientTries = 50

// errUncut says that the thread of a call has never stopped at a place where cut can end the call.
var errUncut = errors.New("the thread does not reach its system call")

// Interrupt implements homeend.Thread.
func (sl *slot) Interrupt() {
	s, j := sl.s, sl.job
	go func() {
		var err error
		frozen := s.IsFrozen()
		if !frozen && !s.endsBySelf(j) {
			err = s.trace(sl.interrupt)
		}
		s.mu.Lock()
		defer s.unlock()
		failed := err != nil && !errors.Is(err, tracer.ErrGone) && s.machine.Interrupts(sl.tid)
		stuck := errors.Is(err, errUncut) || errors.Is(err, tracer.ErrNoStop)
		if failed && !stuck { // a debugger may have the thread
			s.log.Debug("cannot cancel a system call in the shadow; trying again", "process", s.Process, "thread", sl.tid, "err", err)
		} else if failed && atomic.SwapUint32(&sl.OutLen, cancelled) == 0 { // PTRACE_INTERRUPT may still end the call
			s.log.Error("cannot interrupt a system call in a shadow; trying again", "process", s.Process, "call", homeproxy.Lookup(j.Nr).Name, "err", err)
		}
		s.machine.Interrupted(sl.tid, !frozen && !failed)
	}()
}

// interrupt stops the thread until cut can end its call.
func (sl *slot) interrupt(p *tracer.Process) error {
	p.Impatient = true
	for try := range time.Duration(5000) {
		t, err := p.Seize(int(sl.tid))
		if err != nil {
			return err
		}
		if t.Halted && thaw.Records(t) { // it would stay there until SIGCONT
			if err := t.Advance(); err != nil {
				return err
			}
		}
		settled := sl.s.cut(sl, t, try < patientTries)
		// Release requeues any signal that the ptrace stop has dequeued.
		if err := t.Release(); err != nil || settled {
			return err
		}
		time.Sleep(min((try+1)*20*time.Microsecond, time.Millisecond))
	}
	return errUncut
}

// endsBySelf reports whether j is a sendfile or copy_file_range of at most 64 MiB between regular
// files. Such a call ends soon. It must not be interrupted, because the program would get a short
// copy that it does not expect.
func (s *Shadow) endsBySelf(j *job) bool {
	const sendfile, copyFileRange, much = 40, 326, 64 << 20
	fds, n := [2]uint64{j.Args[0], j.Args[1]}, j.Args[3]
	switch j.Nr {
	case sendfile:
	case copyFileRange:
		fds, n = [2]uint64{j.Args[0], j.Args[2]}, j.Args[4]
	default:
		return false
	}
	return s.isRegular(fds[0]) && s.isRegular(fds[1]) && n <= much
}

// cut ends the call in sl according to the instruction pointer of the traced thread t. If t is just
// before, in or just after the call, cut publishes the result and sends t back into the stub's
// loop. cut returns false if t has not reached the call; the caller must then try again.
// With patient, only one call of a thread ends before it begins. On a busy home, a fast timer would starve the thread.
func (s *Shadow) cut(sl *slot, t *tracer.Thread, patient bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.machine.Interrupts(sl.tid) {
		return true
	}
	s.leaveBurstLocked(sl, t)
	g := s.Region
	taken, call, end := g.At(g.Code.At.Taken), g.At(g.Code.At.CallSys), g.At(g.Code.At.CallEnd)
	rip, rax, inCall := mem.Addr(t.Regs.RIP), int64(t.Regs.RAX), t.Regs.OrigRAX != abi.NoCall
	// If the slot is idle, the stub has not seen the request. It cannot see it while the thread is
	// in the ptrace stop.
	idle := atomic.LoadUint32(&sl.State) == stub.SlotIdle
	ours := rip >= g.At(g.Code.At.Loop) && rip < g.At(g.Code.At.Recorder)-8
	if idle && !ours || !sl.isBusy() || sl.job.birth != nil && !idle { // a clone does not wait, and may be half done
		return false
	}
	switch {
	case idle, rip >= taken && rip <= call: // the call has not begun
		if patient && sl.withdrawn && !t.Halted {
			return false
		}
		sl.withdrawn = true
		sl.Ret = s.callHalted(sl, t)
	case rip <= end+markSize && rip >= end && inCall && rax == -int64(kern.EINTR):
		sl.Ret = rax
		atomic.StoreUint32(&sl.OutLen, cancelled)
	case rip >= end && ours && !t.Halted && s.recordsSignals(t):
		s.clearSocketError(sl, rax)
		// The call's mask may block these signals. The kernel would then restart the call.
		t.Regs.OrigRAX = abi.NoCall
		return true // the stub records the earlier signals, then publishes the result
	case rip <= end+markSize && rip >= end: // the result is still in its register
		sl.Ret = rax
		s.clearSocketError(sl, rax)
	case rip > end && ours: // the stub has stored the result, but not published it
	default:
		return false
	}
	j, x := sl.job, homeproxy.Lookup(sl.job.Nr).Transfer
	if sl.Ret > 0 && j.Seq != 0 && (x == homeproxy.TransferRead || x == homeproxy.TransferRecv) && t.Proc.BelowMinimum(int(int32(j.Args[0])), uint64(sl.Ret)) ||
		sl.Ret == 0 && t.Halted && s.natureOfSignal(sl.tid, j.Request) != homeend.Plain {
		atomic.StoreUint32(&sl.OutLen, inexact)
	}
	s.machine.EndCall(stopped{sl, t})
	s.ring()
	return true
}

// stopped implements homeend.Stopped.
type stopped struct {
	sl *slot
	t  *tracer.Thread
}

func (x stopped) Pass()    { x.jump(x.sl.s.Region.At(x.sl.s.Region.Code.At.CallEnd)) }
func (x stopped) Publish() { atomic.StoreUint32(&x.sl.Done, atomic.LoadUint32(&x.sl.Req)) }
func (x stopped) Rest()    { x.jump(x.sl.s.Region.At(x.sl.s.Region.Code.At.Loop)) }

func (x stopped) jump(to mem.Addr) {
	r := x.t.Regs
	r.RIP, r.RAX, r.OrigRAX = uint64(to), uint64(x.sl.Ret), abi.NoCall
	_ = x.t.SetRegs(r) // Release reports an error
}

// callHalted executes an owed write or seek through ptrace, if the process is stopped. The host has
// already reported success to the program. So the call must be made before the process can come home.
// callHalted returns the call's result, or -ERESTARTNOINTR if it has not made the call. The caller holds mu.
func (s *Shadow) callHalted(sl *slot, t *tracer.Thread) int64 {
	moves := sl.Nr == abi.SysWrite || sl.Nr == abi.SysPwrite64 || sl.Nr == abi.SysLseek
	if !t.Halted || !sl.job.Owed || !moves || !s.isRegular(sl.Args[0]) {
		return -abi.ERestartNoInt
	}
	nr, args := sl.Nr, sl.Args
	s.mu.Unlock() // a file server may block the call; Close waits for the tracer
	ret, err := t.Call(nr, args[:]...)
	s.mu.Lock()
	if err != nil {
		s.log.Warn("cannot make a system call for a stopped process", "process", s.Process, "err", err)
		return -abi.ERestartNoInt
	}
	return ret
}

// isRegular reports whether a descriptor is a regular file. It does not touch the file system.
func (s *Shadow) isRegular(fd uint64) bool {
	f, err := kern.Cached(fmt.Sprintf("/proc/%d/fd/%d", s.PID, int32(fd)))
	return err == nil && f.Mode&modeType == modeRegular
}

// clearSocketError clears the error that the kernel leaves on a socket when the ptrace stop
// interrupts recvmmsg. rax is the result of that call.
func (s *Shadow) clearSocketError(sl *slot, rax int64) {
	if sl.job.Nr != abi.SysRecvmmsg || !freeze.Shortened(rax, sl.job.Args) {
		return
	}
	fd := int(int32(sl.job.Args[0]))
	if e, err := freeze.Forgive(s.pidfd, fd); err == nil && e != 0 {
		s.log.Warn("an error of a program's socket is lost: this agent has cleared it by reading SO_ERROR", "process", s.Process, "fd", fd, "error", int(e))
	}
}

// recordsSignals reports whether the traced thread t or its process has pending signals that the
// stub's handler records between calls. The guest must get these signals before the result, because
// they came first.
func (s *Shadow) recordsSignals(t *tracer.Thread) bool {
	if len(t.Stash) > 0 {
		return true
	}
	st, _ := procfs.Default.TaskStatus(s.PID, t.TID) // an ended thread has no pending signals
	admitted := (st.SigPnd | st.ShdPnd) &^ s.slots[id.HomePID(t.TID)].Idle
	for sig := 1; sig <= abi.NSig; sig++ {
		if admitted&abi.SigBit(sig) != 0 && freeze.Recorded(sig, s.actions[sig]) {
			return true
		}
	}
	return false
}

// markSize is the length, in bytes, of the no-op between the call and the instruction that stores
// its result.
const markSize = 8
