package shadow

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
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

// cancelled, in a slot's OutLen, marks an EINTR that Cancel has caused.
const cancelled = 1

// errUncut says that the thread of a call has never stopped at a place where cut can end the call.
var errUncut = errors.New("the thread does not reach its system call")

// Cancel interrupts call seq of thread tid. If the call has not finished, its result is the kernel
// restart code with which it can be repeated. The result is reported to the Output as usual. If the
// call cannot be interrupted, Cancel logs an error, and tries again until the call has ended.
//
// Cancel ignores a call that has not arrived. The host repeats Call and Cancel after a new
// connection, and if no answer comes. An answer from here could be taken for that of an execve.
func (s *Shadow) Cancel(tid id.HomePID, seq id.Seq) error {
	s.letBegin(tid, seq)
	for mine := (*job)(nil); ; time.Sleep(time.Second) {
		s.mu.Lock()
		sl := s.slots[tid]
		j := s.withdrawLocked(sl, seq)
		skip := j == nil || j.stuck && j != mine || s.endsBySelf(j)
		if s.unlock(); skip {
			return nil
		}
		if s.IsFrozen() {
			continue
		}
		err := s.interrupt(sl, j.first, j.seq)
		stuck := errors.Is(err, errUncut) || errors.Is(err, tracer.ErrNoStop)
		s.mu.Lock()
		if j.stuck = stuck; stuck && !s.closed && sl.job == j {
			atomic.StoreUint32(&sl.OutLen, cancelled) // PTRACE_INTERRUPT may still end the call
		}
		if s.mu.Unlock(); !stuck {
			return err
		}
		if j != mine {
			s.log.Error("cannot interrupt a system call in a shadow; trying again", "process", s.Process, "call", homeproxy.Lookup(j.nr).Name, "err", err)
		}
		mine = j
	}
}

// beginTime is how long Cancel waits for a call that has waited for a copy.
const beginTime = time.Second

// letBegin waits until such a call sleeps in the kernel, or has ended. Otherwise each copy could cancel it
// again, and the signal that came during its copy would not interrupt it.
func (s *Shadow) letBegin(tid id.HomePID, seq id.Seq) {
	ctx, cancel := context.WithTimeout(context.Background(), beginTime)
	defer cancel()
	_ = s.await(ctx, func() bool {
		sl := s.slots[tid]
		if sl == nil || s.guard == nil || s.guard.taking || s.stopped {
			return true
		}
		j := sl.jobFor(seq)
		if j == nil || !j.call().begins {
			return true
		}
		st, err := procfs.Default.TaskStat(s.PID, int(tid))
		return err != nil || j == sl.job && j.next == nil && len(j.pre) == 0 && atomic.LoadUint32(&sl.State) == stub.SlotRunning && st.State != 'R'
	})
}

// withdrawLocked answers call seq with ERESTARTNOINTR if the stub has not got it yet. That needs no
// help from the process, which may be stopped. If the stub has the call, its job is returned.
func (s *Shadow) withdrawLocked(sl *slot, seq id.Seq) *job {
	if s.closed || sl == nil {
		return nil
	}
	j := sl.jobFor(seq)
	switch {
	case j == nil, j.nr == abi.SysExitGroup && s.guard != nil && s.guard.IsReleased(): // no copy can follow
		return nil
	case j != sl.job:
		sl.queue = slices.DeleteFunc(sl.queue, func(q *job) bool { return q == j })
	case j.next != nil:
		j.next.dropped = true
	case len(j.pre) > 0: // the call that prepares j must still be collected
		sl.job = &job{then: func(int64) {}}
	default:
		return j
	}
	s.decline(sl, j.call(), homeproxy.Result{Ret: -abi.ERestartNoInt})
	s.advance(sl)
	return nil
}

// interrupt stops the thread of sl, and ends its call seq, which is a part of the request first. If both
// are 0, it ends a held call on a file.
func (s *Shadow) interrupt(sl *slot, first, seq id.Seq) error {
	s.traceMu.Lock()
	defer s.traceMu.Unlock()
	select {
	case <-s.done:
		return nil
	default:
	}
	err := tracer.Run(func() error {
		p, err := tracer.Open(s.PID, s.Region.Code)
		if err != nil {
			return err
		}
		defer p.Close()
		p.Region, p.Impatient = s.Region, true
		for try := 0; ; try++ {
			t, err := p.Seize(int(sl.tid))
			if err != nil {
				return err
			}
			if t.Halted && thaw.Records(t) { // it would stay there until SIGCONT
				if err := t.Advance(); err != nil {
					return err
				}
			}
			settled := s.cut(sl, t, seq)
			halted := t.Halted
			// Release requeues any signal that the ptrace stop has dequeued.
			if err := t.Release(); err != nil {
				return err
			}
			if settled && halted {
				if next, more := s.nextOf(sl, first); more {
					seq, try = next, 0
					continue
				}
			}
			if settled {
				return nil
			}
			if try > 5000 {
				return errUncut
			}
			time.Sleep(min(time.Duration(try+1)*20*time.Microsecond, time.Millisecond))
		}
	})
	if errors.Is(err, tracer.ErrGone) {
		return nil
	}
	return err
}

// endsBySelf reports whether j is a sendfile or copy_file_range of at most 64 MiB between regular
// files. Such a call ends soon. It must not be interrupted, because the program would get a short
// copy that it does not expect.
func (s *Shadow) endsBySelf(j *job) bool {
	const sendfile, copyFileRange, much = 40, 326, 64 << 20
	fds, n := [2]uint64{j.args[0], j.args[1]}, j.args[3]
	switch j.nr {
	case sendfile:
	case copyFileRange:
		fds, n = [2]uint64{j.args[0], j.args[2]}, j.args[4]
	default:
		return false
	}
	for _, fd := range fds {
		if !s.isRegular(fd) {
			return false
		}
	}
	return n <= much
}

// cut ends call seq according to the instruction pointer of the traced thread t. If t is just
// before, in or just after the call, cut publishes the result and sends t back into the stub's
// loop. cut returns false if t has not reached the call; the caller must then try again.
func (s *Shadow) cut(sl *slot, t *tracer.Thread, seq id.Seq) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sl.job == nil || sl.job.seq != seq || seq == 0 && !sl.job.heldOnFile {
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
	if idle && !ours {
		return false
	}
	if atomic.LoadUint32(&sl.Done) == atomic.LoadUint32(&sl.Req) {
		return false
	}
	if sl.job.birth != nil && !idle { // a clone does not wait, and may be half done
		return false
	}
	switch {
	case idle, rip >= taken && rip <= call: // the call has not begun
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
		if x := homeproxy.Lookup(sl.job.nr).Transfer; rax > 0 && (x == homeproxy.TransferRead || x == homeproxy.TransferRecv) {
			sl.job.short = t.Proc.BelowMinimum(int(int32(sl.job.args[0])), uint64(rax))
		}
	case rip > end && ours: // the stub has stored the result, but not published it
	default:
		return false
	}
	// The agent publishes the result, because the stub cannot do so in a stopped process.
	// If this agent dies between the steps, the thread must not make the call again.
	r := t.Regs
	r.RIP, r.RAX, r.OrigRAX = uint64(end), uint64(sl.Ret), abi.NoCall
	_ = t.SetRegs(r) // Release reports an error
	atomic.StoreUint32(&sl.Done, atomic.LoadUint32(&sl.Req))
	r.RIP = uint64(g.At(g.Code.At.Loop))
	_ = t.SetRegs(r)
	s.ring()
	return true
}

// callHalted executes the call in sl through ptrace, if the process is stopped and the call
// writes or seeks in a regular file, or was held. The host may have already reported success to the
// program. So the call must be made before the process can come home. callHalted returns the call's
// result, or -ERESTARTNOINTR if it has not made the call. The caller holds mu and traceMu.
func (s *Shadow) callHalted(sl *slot, t *tracer.Thread) int64 {
	moves := sl.Nr == abi.SysWrite || sl.Nr == abi.SysPwrite64 || sl.Nr == abi.SysLseek
	if !t.Halted || !sl.job.heldOnFile && (!moves || !s.isRegular(sl.Args[0])) {
		return -abi.ERestartNoInt
	}
	nr, args := sl.Nr, sl.Args
	s.mu.Unlock() // a file server may block the call; traceMu keeps the shadow open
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
	if sl.job.nr != abi.SysRecvmmsg || !freeze.Shortened(rax, sl.job.args) {
		return
	}
	fd := int(int32(sl.job.args[0]))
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
	for _, shared := range []bool{false, true} {
		infos, _ := kern.PeekSiginfo(t.TID, shared) // an ended thread has no pending signals
		for _, si := range infos {
			if sig := si.Signo(); sig > 0 && sig <= abi.NSig && freeze.Recorded(sig, s.actions[sig]) && s.slots[id.HomePID(t.TID)].Idle&abi.SigBit(sig) == 0 {
				return true
			}
		}
	}
	return false
}

// markSize is the length, in bytes, of the no-op between the call and the instruction that stores
// its result.
const markSize = 8
