package shadow

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/late"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// This file makes the held calls of a protected guest, one at a time, when they are due.

// afterHeld is the fault point at which a held call is made, and the journal does not say so.
var afterHeld = fault.Register("store-after-output")

// outbox is the state of the held call that is being made.
type outbox struct {
	sending *job
	// ends has this agent's descriptors of the pipes and terminals for which writes are held.
	ends map[ledger.File]*os.File
}

// pipeWait is how long a held write may wait for room in its pipe. Other writers may have taken that
// room. The calls that wait behind the write may be those that would empty the pipe, so it is enlarged.
const pipeWait = 100 * time.Millisecond

func isChannel(e ledger.Entry) bool { return e.Type == ledger.Pipe || e.Type == ledger.Terminal }

// keepEndLocked takes a copy of the descriptor of the held write e, for the case of SIGKILL.
func (s *Shadow) keepEndLocked(e ledger.Entry) {
	if ends := s.guard.ends; isChannel(e) && ends[e.File] == nil {
		if f, err := kern.PidfdGetfd(s.pidfd, int(e.FD), "descriptor of a shadow"); err == nil {
			ends[e.File] = f
		}
	}
}

// resumeOutboxLocked takes over the outbox of an earlier agent.
func (s *Shadow) resumeOutboxLocked() {
	g := s.guard
	for _, e := range g.All() {
		s.keepEndLocked(e)
	}
	if issued := g.Issued(); issued != nil {
		if sl := s.slots[issued.TID]; sl != nil && atomic.LoadUint32(&sl.Req) == uint32(issued.Seq) {
			g.sending = s.heldJob(sl, g.All()[0])
			sl.job = g.sending
			s.ring()
		}
	}
	s.sendOutboxLocked()
}

// sendOutboxLocked begins the oldest held call if it is due. When none is, the calls that have waited go on.
func (s *Shadow) sendOutboxLocked() {
	g := s.guard
	for g != nil && g.sending == nil && !s.closed && !s.ended {
		e, due := g.Due()
		if !due {
			for _, sl := range s.slots {
				s.advance(sl)
			}
			return
		}
		sl := s.slots[e.TID]
		if e.Nr == abi.SysExit && (sl == nil || !exists(s.PID, int(e.TID))) || isChannel(e) && g.isBroken(e.File) {
			s.madeLocked(e, -1) // the next write of the program gets EPIPE
			continue
		}
		for _, other := range s.slots {
			if (sl == nil || sl.job != nil) && e.Nr != abi.SysExit {
				sl = other
			}
		}
		if sl == nil || sl.job != nil {
			return // collect tries again
		}
		s.startHeldLocked(sl, e)
	}
}

func (o *outbox) isBroken(f ledger.File) bool {
	if o.ends[f] == nil {
		return false
	}
	_, broken := kern.Events(o.ends[f])
	return broken
}

// isOfHeldWriteLocked reports whether sig is the SIGPIPE of a held write whose reader has just gone. That
// write has succeeded for the program, whose next write causes the signal again.
func (s *Shadow) isOfHeldWriteLocked(sig region.Signal) bool {
	g, sl := s.guard, s.slots[id.HomePID(sig.TID)]
	return sig.Info.Signo() == int(syscall.SIGPIPE) && g != nil && g.sending != nil && sl != nil && sl.job == g.sending &&
		uint64(sig.Info.Sender()) == s.inner(s.Process.PID) && slices.ContainsFunc(g.All(), func(e ledger.Entry) bool { return g.isBroken(e.File) })
}

func (s *Shadow) startHeldLocked(sl *slot, e ledger.Entry) {
	g, j := s.guard, s.heldJob(sl, e)
	switch e.Nr {
	case abi.SysExit: // the job never ends
		s.start(sl, j)
		s.madeLocked(e, -1)
		return
	case abi.SysMunmap: // it may be repeated
		then := j.then
		s.planUnmap(sl, j, homeproxy.Request{In: []homeproxy.Blob{{Data: e.Data}}})
		j.then = then
	default:
		copy(s.Region.SlotData(heldSlot(s.Region)), e.Data)
		s.recordLocked(ledger.Entry{Kind: ledger.Issued, TID: sl.tid, Seq: id.Seq(atomic.LoadUint32(&sl.Req) + 1), Size: e.At})
	}
	if g.sending = j; e.Type == ledger.Pipe {
		j.timer = time.AfterFunc(pipeWait, func() { s.enlarge(j, e) })
	}
	s.start(sl, j)
}

// heldJob returns the job that makes the held call e in sl.
func (s *Shadow) heldJob(sl *slot, e ledger.Entry) *job {
	j := &job{own: true, owed: !isChannel(e), plan: homeproxy.Plan{Nr: e.Nr, Args: [6]uint64{uint64(e.FD), uint64(e.N)}}}
	j.heldOnFile = e.Type.Seeks()
	writes := e.Nr == abi.SysWrite || e.Nr == abi.SysPwrite64
	if writes {
		j.plan.Args = [6]uint64{uint64(e.FD), uint64(s.Region.SlotAddr(heldSlot(s.Region)) + stub.SlotDataOff), uint64(len(e.Data)), uint64(e.N)}
	}
	j.then = func(ret int64) {
		_ = afterHeld.Hit() // tests inject only crashes here
		if j.timer != nil {
			j.timer.Stop()
		}
		switch {
		case abi.IsRestart(ret), ret == -int64(kern.EINTR) && e.Nr != abi.SysClose: // it is made again
		case ret == -int64(kern.EAGAIN) && e.Type == ledger.Pipe && s.enlargeLocked(e):
		case writes && ret > 0:
			s.madeLocked(e, ret)
		default:
			if failure := late.In(s.Region).After(j.lateCall(sl), &ret); failure != "" {
				s.log.Warn("a held write has failed: the next call on that file returns the error", "process", s.Process, "err", failure)
			}
			s.madeLocked(e, -1)
		}
		s.guard.sending = nil
		sl.restoreResult()
		s.sendOutboxLocked()
	}
	return j
}

// madeLocked records that n bytes of the held call e are written, or all of it if n is negative.
func (s *Shadow) madeLocked(e ledger.Entry, n int64) {
	g := s.guard
	s.recordLocked(ledger.Entry{Kind: ledger.Made, Size: e.At, N: n})
	if e.Nr == abi.SysClose {
		s.sharesPositionLocked(e.Nr, [6]uint64{uint64(e.FD)})
		g.files.forget(homeproxy.Request{Nr: e.Nr, Args: [6]uint64{uint64(e.FD)}})
	}
	if f := g.ends[e.File]; f != nil && !g.HoldsFor(e.File) { // the reader must see the end of the pipe
		f.Close()
		delete(g.ends, e.File)
	}
}

func (s *Shadow) enlarge(j *job, e ledger.Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.guard.sending == j && !s.closed && (s.IsStopped() || s.enlargeLocked(e)) {
		j.timer.Reset(pipeWait)
	}
}

// enlargeLocked doubles the pipe of e if it is too full for e. It returns false if that is not possible.
func (s *Shadow) enlargeLocked(e ledger.Entry) bool {
	f := s.guard.ends[e.File]
	if f == nil {
		return false
	}
	size, unread := kern.PipeFill(f)
	return 2*(unread+len(e.Data)) < size || kern.SetPipeSize(f, 2*size) == nil // pages of a pipe are at least half full
}

// Release ends the protection. The held calls are made, and then all calls pass.
func (s *Shadow) Release() {
	s.mu.Lock()
	defer s.unlock()
	if s.guard != nil && !s.closed {
		s.releaseOutboxLocked()
	}
}

func (s *Shadow) releaseOutboxLocked() {
	if err := s.guard.store.End(); err != nil {
		s.log.Error("cannot free the copy of a process", "process", s.Process, "err", err)
	}
	s.recordLocked(ledger.Entry{Kind: ledger.Released})
	s.sendOutboxLocked()
}

// Ends says that the guest has ended with a wait status. All held calls are due.
func (s *Shadow) Ends(status int) {
	s.mu.Lock()
	defer s.unlock()
	if s.exits = status != abi.SIGKILL; s.guard != nil && !s.closed && !s.guard.taking {
		s.recordLocked(ledger.Entry{Kind: ledger.Exits, N: int64(status)})
		s.sendOutboxLocked()
		s.ring()
	}
}

// EndsByItself reports whether the guest has ended otherwise than by SIGKILL.
func (s *Shadow) EndsByItself() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.exits
}

// Exit returns the wait status with which the process is about to end.
func (s *Shadow) Exit() (status int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.guard == nil {
		return 0, false
	}
	return s.guard.Exit()
}

// ErrEnded says that the process has ended, or that its Shadow is closed.
var ErrEnded = errors.New("the process has ended")

// AwaitOutbox waits until the held calls that are due are made. For a stopped process it makes those on
// files through ptrace. The others could block, so they wait for SIGCONT.
func (s *Shadow) AwaitOutbox(ctx context.Context) error {
	for {
		var halted *slot
		err := s.await(ctx, func() bool {
			if s.guard == nil {
				return true
			}
			_, due := s.guard.Due()
			halted = s.haltedSenderLocked()
			return !due || halted != nil
		})
		if err != nil || halted == nil {
			return err
		}
		if err := errors.Join(s.interrupt(halted, 0, 0), context.Cause(ctx)); err != nil {
			return err
		}
	}
}

// haltedSenderLocked returns the slot whose held call on a file waits because a signal has stopped the process.
func (s *Shadow) haltedSenderLocked() *slot {
	for _, sl := range s.slots {
		if sl.job != nil && sl.job.heldOnFile && s.IsStopped() && !s.IsFrozen() {
			return sl
		}
	}
	return nil
}

// await waits until done, which is called with Shadow.mu held, returns true.
func (s *Shadow) await(ctx context.Context, done func() bool) error {
	for pause := 50 * time.Microsecond; ; pause = min(2*pause, 100*time.Millisecond) {
		s.mu.Lock()
		ended := s.closed || s.ended
		yes := !ended && done()
		s.mu.Unlock()
		switch {
		case yes:
			return nil
		case ended:
			return ErrEnded
		case ctx.Err() != nil:
			return context.Cause(ctx)
		}
		time.Sleep(pause)
	}
}

// writeLeftLocked writes the held output of a process that was killed, as far as it goes to pipes and
// terminals. A file must not change after the parent has seen the end. Without the rest, the process
// seems to have been killed a little earlier.
func (s *Shadow) writeLeftLocked() {
	g := s.guard
	if g == nil {
		return
	}
	left, ends := g.All(), g.ends
	if g.ends = map[ledger.File]*os.File{}; g.sending != nil || g.taking {
		left = nil // it is not known how much of the oldest call is done
	}
	go func() {
		defer closeEnds(ends)
		for _, e := range left {
			if ends[e.File] == nil {
				return
			}
			if _, err := ends[e.File].Write(e.Data); err != nil {
				return
			}
		}
	}()
}

func closeEnds(ends map[ledger.File]*os.File) {
	for _, f := range ends {
		f.Close()
	}
	clear(ends)
}
