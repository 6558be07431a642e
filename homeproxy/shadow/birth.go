package shadow

import (
	"errors"
	"fmt"
	"os"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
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

// planBirth plans a clone. A new thread belongs to this shadow; OnBorn makes a new process a shadow of its own.
func (s *Shadow) planBirth(sl *slot, j *job) {
	if b, ok := homeproxy.ParseBirth(j.Request); ok {
		j.birth, j.then = &b, func(ret int64) (homeproxy.Result, bool) { return s.endBirth(sl, j, ret) }
	} else {
		j.answers(homeproxy.Result{Ret: -int64(kern.ENOSYS)})
	}
}

// startBirth hands a clone to the stub. All signals are blocked until the new thread or process
// uses its own slot.
func (s *Shadow) startBirth(sl *slot, j *job) homeend.State {
	i := s.freeSlot()
	flags := j.birth.Flags | abi.CloneParentSetTID
	if i < 0 || !s.allows(abi.SysClone, [6]uint64{flags}) || !j.birth.Thread() && (!s.mayFork() || s.machine.Protects() || s.machine.Holds() || s.Copies.lends.Load() || !s.childHasRoomLocked(sl.tid)) {
		return homeend.Idle
	}
	if !j.birth.Thread() {
		s.sharesPositionLocked(j.Nr, j.Args)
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
	j.child = i
	sl.Nr, sl.Cut, sl.Child = abi.SysClone, 0, at
	sl.Args = [6]uint64{flags, at + stub.SlotSP, uint64(s.Region.SlotTID(i, s.Numbers != nil))}
	sl.Flags, sl.Mask = stub.SlotMask|stub.SlotClone, ^uint64(0)
	sl.send(j.Seq)
	return homeend.Calling
}

// endBirth is job.then for a clone.
func (s *Shadow) endBirth(sl *slot, j *job, ret int64) (homeproxy.Result, bool) {
	if !j.birth.Thread() {
		s.sharesPositionLocked(j.Nr, j.Args)
	}
	if ret <= 0 {
		return homeproxy.Result{Ret: ret}, true
	}
	s.numberNewThreads()
	at, tid := j.child, s.Numbers.Outer(id.HomePID(ret))
	if at == 0 { // an earlier agent started the clone: find the slot by its TID
		for i := 1; i < s.Region.Slots; i++ {
			if id.HomePID(s.Region.Slot(i).TID) == tid {
				at = i
			}
		}
	}
	if j.birth.Thread() {
		if s.forgetView(tid); at > 0 && (!j.Repeated || s.slots[tid] == nil) {
			s.addLocked(at, tid, true)
		}
		return homeproxy.Result{Ret: ret}, true
	}
	if sl.fork.seq == j.Seq { // a repeated request
		return sl.fork.result, sl.fork.result.Ret != 0
	}
	sl.fork = fork{seq: j.Seq}
	s.wg.Add(1)
	go func() { // OnBorn is slow, and must not delay results and signals
		defer s.wg.Done()
		told := false
		tell := func(res homeproxy.Result) {
			s.mu.Lock()
			defer s.unlock()
			told, sl.fork = true, fork{j.Seq, res}
			s.machine.Tell(sl.tid, j.Seq, res)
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
	return homeproxy.Result{}, false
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
	result homeproxy.Result // zero until OnBorn has told it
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
				s.machine.Remove(t)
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
		if sl.job.child == i && !s.machine.IsIdle(sl.tid) {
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
