package shadow

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/freeze"
)

// cancelled, in a slot's OutLen, marks an EINTR that Cancel has caused.
const cancelled = 1

// Cancel ends call seq of a thread now. If the call has no result yet, the result is the kernel
// restart code with which it can be repeated. It is reported like any result.
func (s *Shadow) Cancel(tid id.HomePID, seq id.Seq) error {
	s.traceMu.Lock()
	defer s.traceMu.Unlock()
	s.mu.Lock()
	sl := s.slots[tid]
	first := seq
	if sl != nil && sl.job != nil && sl.job.first == seq && seq != 0 {
		seq = sl.job.seq
	}
	if sl != nil && !s.closed {
		for i, j := range sl.queue { // behind a call of this agent: it has not begun
			if j.seq == seq && seq != 0 {
				sl.queue = append(sl.queue[:i:i], sl.queue[i+1:]...)
				s.answer(sl, j, -abi.ERestartNoInt)
				s.unlock()
				return nil
			}
		}
	}
	if sl != nil && sl.job != nil && sl.job.next != nil && sl.job.next.seq == seq {
		sl.job.next.dropped = true
		s.mu.Unlock()
		return nil
	}
	if s.closed || sl == nil || sl.job == nil || sl.job.seq != seq || seq == 0 {
		s.mu.Unlock()
		return nil // it is done, and its result is on the way
	}
	ends := s.endsBySelf(sl.job)
	s.mu.Unlock()
	if ends {
		return nil // it ends soon, with its whole result
	}
	err := tracer.Run(func() error {
		p, err := tracer.Open(s.PID, s.Region.Code)
		if err != nil {
			return err
		}
		defer p.Close()
		p.Region = s.Region
		for try := 0; ; try++ {
			t, err := p.Seize(int(tid))
			if err != nil {
				return err
			}
			settled := s.cut(sl, t, seq)
			halted := t.Halted
			// Release puts a signal back that our stop has taken from the queue.
			if err := t.Release(); err != nil || try > 5000 {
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
			time.Sleep(min(time.Duration(try+1)*20*time.Microsecond, time.Millisecond))
		}
	})
	if errors.Is(err, tracer.ErrGone) {
		return nil
	}
	return err
}

// endsBySelf reports whether a call copies not too much between regular files. It ends soon, and
// must not be interrupted: between files the kernel never copies only a part.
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

// cut looks where the held thread is. Just before, in or just after its call, cut publishes the
// result and sends the thread back into the stub's loop. If the thread has not reached its call
// yet, cut returns false: look again.
func (s *Shadow) cut(sl *slot, t *tracer.Thread, seq id.Seq) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sl.job == nil || sl.job.seq != seq {
		return true
	}
	s.leaveBurstLocked(sl, t)
	g := s.Region
	taken, call, end := g.At(g.Code.At.Taken), g.At(g.Code.At.CallSys), g.At(g.Code.At.CallEnd)
	rip, rax, inCall := mem.Addr(t.Regs.RIP), int64(t.Regs.RAX), t.Regs.OrigRAX != abi.NoCall
	// The stub has not seen the request, and will not before we release the thread.
	idle := atomic.LoadUint32(&sl.State) == stub.SlotIdle
	ours := rip >= g.At(g.Code.At.Loop) && rip < g.At(g.Code.At.Recorder)-8
	if idle && !ours {
		return false
	}
	if len(sl.job.pre) > 0 || atomic.LoadUint32(&sl.Done) == atomic.LoadUint32(&sl.Req) {
		return false
	}
	if sl.job.birth != nil { // a clone does not wait, and may be half done
		return false
	}
	switch {
	case idle, rip >= taken && rip <= call: // not begun
		sl.Ret = s.callHalted(sl, t)
	case rip <= end+markSize && rip >= end && inCall && rax == -int64(kern.EINTR):
		sl.Ret = rax
		atomic.StoreUint32(&sl.OutLen, cancelled)
	case rip >= end && ours && !t.Halted && s.recordsSignals(t):
		s.clearSocketError(sl, rax)
		return true // it records the signals that came before its result, and then publishes that
	case rip <= end+markSize && rip >= end: // the result is still in its register
		sl.Ret = rax
		s.clearSocketError(sl, rax)
	case rip > end && ours: // about to publish
	default:
		return false
	}
	// Published by this agent: if the process is stopped, the stub cannot do it.
	t.Regs.RIP, t.Regs.OrigRAX = uint64(g.At(g.Code.At.Loop)), abi.NoCall
	atomic.StoreUint32(&sl.Done, atomic.LoadUint32(&sl.Req))
	s.ring()
	return true
}

// callHalted makes the call in slot sl in the held thread t, if the process is stopped and the call
// writes or seeks in a regular file. The program may have its answer already, and the process cannot go
// home before. callHalted returns the result; for other calls it is the restart code for a call that has
// not begun.
func (s *Shadow) callHalted(sl *slot, t *tracer.Thread) int64 {
	owed := sl.Nr == abi.SysWrite || sl.Nr == abi.SysPwrite64 || sl.Nr == abi.SysLseek
	if !t.Halted || !owed || !s.isRegular(sl.Args[0]) {
		return -abi.ERestartNoInt
	}
	ret, err := t.Call(sl.Nr, sl.Args[:]...)
	if err != nil {
		s.log.Warn("cannot write or seek in a file for a stopped process", "process", s.Process, "err", err)
		return -abi.ERestartNoInt
	}
	return ret
}

// isRegular reports whether a descriptor is a regular file. It does not touch the file system.
func (s *Shadow) isRegular(fd uint64) bool {
	f, err := kern.Cached(fmt.Sprintf("/proc/%d/fd/%d", s.PID, int32(fd)))
	return err == nil && f.Mode&modeType == modeRegular
}

// clearSocketError clears the error that the kernel leaves on a socket when our stop has ended
// recvmmsg, which is about to return rax.
func (s *Shadow) clearSocketError(sl *slot, rax int64) {
	if sl.job.nr != abi.SysRecvmmsg || !freeze.Shortened(rax, sl.job.args) {
		return
	}
	fd := int(int32(sl.job.args[0]))
	if e, err := freeze.Forgive(s.pidfd, fd); err == nil && e != 0 {
		s.log.Warn("a program will not see an error of its socket, which this agent has read", "process", s.Process, "fd", fd, "error", int(e))
	}
}

// recordsSignals reports whether signals are pending for the held thread t, or for the process,
// that the recorder takes between two calls. The guest must get them before the result, because
// they came first.
func (s *Shadow) recordsSignals(t *tracer.Thread) bool {
	if len(t.Stash) > 0 {
		return true
	}
	for _, shared := range []bool{false, true} {
		infos, _ := kern.PeekSiginfo(t.TID, shared) // a thread that has ended has none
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
