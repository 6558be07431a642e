package shadow

import (
	"errors"
	"fmt"
	"os"
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/freeze"
)

// Born turns the process pid, which a shadow has created, into a shadow of its own. The process
// waits in the given slot of its parent's region. Born calls tell with the start time and the
// epoch of the process, as soon as the host may create it. After an error the process has ended.
type Born func(pid, slot int, tell func(homeproxy.Blob)) error

// Bear executes the clone request seq of thread tid, at most once. A new thread belongs to this
// shadow; OnBorn makes a new process a shadow of its own. The host gets the result of clone. The
// caller must call Output.Flush.
func (s *Shadow) Bear(tid id.HomePID, seq id.Seq, req homeproxy.Request) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	sl := s.slots[tid]
	if sl == nil {
		return fmt.Errorf("thread %d of %v is not in its shadow", tid, s.Process)
	}
	b, ok := homeproxy.ParseBirth(req)
	if !ok {
		return fmt.Errorf("thread %d of %v asks for a clone with invalid flags %#x", tid, s.Process, req.Args[0])
	}
	j := &job{first: seq, seq: seq, nr: abi.SysClone, started: time.Now(), birth: &b}
	if !s.needsJob(sl, j) {
		return nil
	}
	j.then = func(ret int64) { s.endBirth(sl, j, ret) }
	if sl.Epoch == uint64(s.Epoch) && sl.Seq == uint64(seq) {
		if sl.hasResult() {
			s.endBirth(sl, j, s.resultOf(sl))
		} else {
			sl.job = j
			s.ring()
		}
		return nil
	}
	s.push(sl, j)
	return nil
}

// startBirth hands a clone to the stub. All signals are blocked until the new thread or process
// uses its own slot.
func (s *Shadow) startBirth(sl *slot, j *job) {
	i := s.freeSlot()
	flags := j.birth.Flags | abi.CloneParentSetTID
	if i < 0 || !s.allows(abi.SysClone, [6]uint64{flags}) || !j.birth.Thread() && (!s.mayFork() || s.guard != nil && (s.protectsLocked() || s.guard.Holds()) || s.Copies.lends.Load() || !s.childHasRoomLocked(sl.tid)) {
		sl.job = nil
		s.decline(sl, j, homeproxy.Result{Ret: homeproxy.Unserved})
		return
	}
	if !j.birth.Thread() {
		s.sharesPositionLocked(j.nr, j.args)
	}
	if j.birth.SharesDescriptors() {
		s.fdTable = isShared
	}
	if j.birth.SharesDirectory() {
		s.looks.shares.Store(isShared)
		s.looks.age.Add(1)
	}
	n := s.Region.Slot(i)
	*n = stub.Slot{Header: uint64(s.Region.Addr(stub.HeaderOff)), Mask: j.birth.Mask, Idle: freeze.IdleMask(&s.actions, j.birth.Mask, s.fds)}
	at := uint64(s.Region.SlotAddr(i))
	j.slot = i
	sl.Nr, sl.Cut, sl.Child = abi.SysClone, 0, at
	sl.Args = [6]uint64{flags, at + stub.SlotSP, uint64(s.Region.SlotTID(i, s.Numbers != nil))}
	sl.Flags, sl.Mask = stub.SlotMask|stub.SlotClone, ^uint64(0)
	s.send(sl, j.seq)
}

// endBirth reports the result of a clone.
func (s *Shadow) endBirth(sl *slot, j *job, ret int64) {
	if !j.birth.Thread() {
		s.sharesPositionLocked(j.nr, j.args)
	}
	if ret <= 0 {
		s.answer(sl, j, ret)
		return
	}
	s.numberNewThreads()
	at, tid := j.slot, s.Numbers.Outer(id.HomePID(ret))
	if at == 0 { // an earlier agent started the clone: find the slot by its TID
		for i := 1; i < s.Region.Slots; i++ {
			if id.HomePID(s.Region.Slot(i).TID) == tid {
				at = i
			}
		}
	}
	if j.birth.Thread() {
		if s.forgetView(tid); s.guard != nil {
			s.guard.Born(tid)
		}
		if at > 0 {
			s.slots[tid] = &slot{Slot: s.Region.Slot(at), i: at, tid: tid}
		}
		s.answer(sl, j, ret)
		return
	}
	if sl.fork.seq == j.seq { // a repeated request
		s.tellForkLocked(sl)
		return
	}
	sl.fork = fork{seq: j.seq}
	s.wg.Add(1)
	go func() { // OnBorn is slow, and must not delay results and signals
		defer s.wg.Done()
		told := false
		tell := func(res homeproxy.Result) {
			s.mu.Lock()
			defer s.mu.Unlock()
			told, sl.fork = true, fork{j.seq, &res}
			if s.tellForkLocked(sl); s.out != nil {
				s.wg.Go(s.out.Flush) // the birth must not wait for a host that does not read
			}
		}
		err := s.OnBorn(int(ret), at, func(about homeproxy.Blob) { tell(homeproxy.Result{Ret: ret, Out: []homeproxy.Blob{about}}) })
		s.FreeSlot(at, int(ret))
		if err != nil && !errors.Is(err, tracer.ErrGone) {
			s.log.Error("cannot make a shadow of a new process", "process", s.Process, "child", ret, "err", err)
		}
		if !told {
			tell(homeproxy.Result{Ret: -int64(kern.EAGAIN)})
		}
	}()
}

// FreeSlot frees slot i, in which the child pid has waited.
func (s *Shadow) FreeSlot(i, pid int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i > 0 && int(s.Region.Slot(i).TID) == pid {
		s.Region.Slot(i).TID = 0
	}
}

// fork is the last call by which a thread has created a process.
type fork struct {
	seq    id.Seq
	result *homeproxy.Result // nil until OnBorn has told it
}

// tellForkLocked sends the result of sl.fork, if it is ready and a host is connected.
func (s *Shadow) tellForkLocked(sl *slot) {
	if s.out != nil && sl.fork.result != nil {
		s.out.Result(sl.tid, sl.fork.seq, *sl.fork.result)
	}
}

// freeSlot returns a slot that no thread or child of this process uses, or -1. The first slot
// belongs to the main thread.
func (s *Shadow) freeSlot() int {
	for i := 1; i < heldSlot(s.Region); i++ {
		tid := s.Region.Slot(i).TID
		if tid != 0 && exists(s.PID, int(tid)) {
			continue
		}
		if tid != 0 && s.childInSlot(i) || s.isPromised(i) {
			continue
		}
		for t, sl := range s.slots {
			if sl.i == i {
				delete(s.slots, t)
			}
		}
		return i
	}
	return -1
}

// isPromised reports whether a clone in progress will use slot i. The slot gets its TID only when
// the clone is made.
func (s *Shadow) isPromised(i int) bool {
	for _, sl := range s.slots {
		if sl.job != nil && sl.job.slot == i {
			return true
		}
	}
	return false
}

// childInSlot reports whether a child of this process still waits in slot i.
func (s *Shadow) childInSlot(i int) bool {
	tid := int(s.Region.Slot(i).TID)
	for _, sl := range s.slots {
		if sl.i == i {
			return false // the slot belonged to a thread that has ended
		}
	}
	return exists(tid, tid)
}

func exists(pid, tid int) bool {
	_, err := os.Stat(fmt.Sprintf("/proc/%d/task/%d", pid, tid))
	return err == nil
}

// Actions returns the guest's current signal actions.
func (s *Shadow) Actions() [abi.NSig + 1]abi.SigAction {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.actions
}
