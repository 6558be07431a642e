package shadow

import (
	"sync/atomic"

	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/stub"
	"mosix/migrator/freeze"
)

// This file puts a call into a slot. The agent may die after any store to the slot. Only the store
// to Slot.Req decides whether the call is made.

// Fault points before and after the store to Slot.Req.
var (
	BeforeCall = fault.Register("shadow-before-call")
	BeforeWake = fault.Register("shadow-before-wake")
)

// issue hands call seq to the stub. seq is 0 for the agent's own calls.
func (s *Shadow) issue(sl *slot, seq id.Seq, nr uint64, args [6]uint64, masked bool, mask uint64) {
	if !s.allows(nr, args) { // one of the agent's own calls, which only save memory
		nr = abi.SysGetpid
	}
	if nr == abi.SysKill && masked {
		args, _ = s.aimKill(sl, args, mask)
	}
	sl.Nr, sl.Args, sl.Cut, sl.Flags = nr, args, 0, 0
	if masked {
		sl.Flags, sl.Mask, sl.Idle = stub.SlotMask, mask, freeze.IdleMask(&s.actions, mask, s.fds)|sl.job.hold
	}
	s.send(sl, seq)
}

// send publishes the call in sl, and wakes the slot's thread.
func (s *Shadow) send(sl *slot, seq id.Seq) {
	s.boostLocked(sl)
	// Mark the slot idle until the stub takes the call. The thread may still be returning from the
	// previous call.
	atomic.StoreUint32(&sl.State, stub.SlotIdle)
	atomic.StoreUint32(&sl.NextReq, atomic.LoadUint32(&sl.Req)+1)
	atomic.StoreUint64(&sl.NextSeq, uint64(seq))
	_ = BeforeCall.Hit() // tests inject only crashes here, no errors
	atomic.AddUint32(&sl.Req, 1)
	_ = BeforeWake.Hit()
	s.wake(sl)
}

// wake does the steps of send that follow the store to Req.
func (s *Shadow) wake(sl *slot) {
	if seq := atomic.LoadUint64(&sl.NextSeq); seq != 0 && atomic.LoadUint32(&sl.Req) == sl.NextReq {
		atomic.StoreUint32(&sl.IsSaved, 0)
		sl.Epoch, sl.Seq = uint64(s.Epoch), seq
	}
	atomic.StoreUint64(&sl.NextSeq, 0)
	kern.FutexWake(&sl.Req, 1)
}

// takeOver resumes a slot in which an earlier agent may have left an unfinished call.
func (s *Shadow) takeOver(sl *slot) {
	if s.wake(sl); atomic.LoadUint32(&sl.Done) != atomic.LoadUint32(&sl.Req) {
		// Other calls wait behind this job. A repeated request replaces it.
		sl.job = &job{earlier: true, then: func(int64) {}}
	}
}
