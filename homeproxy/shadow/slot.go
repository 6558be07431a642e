package shadow

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/internal/abi"
	"mosix/internal/boost"
	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/migrator/freeze"
)

// The agent may die after any store to a slot. Only the store to Slot.Req decides whether a call is made.

// Fault points before and after the store to Slot.Req.
var (
	BeforeCall = fault.Register("shadow-before-call")
	BeforeWake = fault.Register("shadow-before-wake")
)

type sharedSlot = stub.Slot

// slot implements homeend.Thread.
type slot struct {
	*sharedSlot
	s   *Shadow
	i   int
	tid id.HomePID
	job *job // the last one that the stub has got

	withdrawn bool // cut has ended one of its calls before that began

	boost  *boost.Boost // nil while the thread has its normal priority
	called time.Time    // start of the thread's last call
}

// addLocked adds thread tid, which waits in slot i. An earlier agent may have died in send.
func (s *Shadow) addLocked(i int, tid id.HomePID, born bool) {
	sl := &slot{sharedSlot: s.Region.Slot(i), s: s, i: i, tid: tid, job: &job{}}
	s.slots[tid] = sl
	sl.wake()
	s.machine.Add(tid, sl, born)
}

func (s *Shadow) dataAddr(sl *slot) mem.Addr { return s.Region.SlotAddr(sl.i) + stub.SlotDataOff }

func (sl *slot) isBusy() bool { return atomic.LoadUint32(&sl.Done) != atomic.LoadUint32(&sl.Req) }

func (sl *slot) Slot() homeend.Slot {
	at := homeend.Slot{Busy: sl.isBusy(), Saved: atomic.LoadUint32(&sl.IsSaved) != 0}
	if at.Ret, at.Result = sl.Ret, sl.Ret; at.Saved {
		at.Result = sl.Saved
	}
	if sl.Epoch == uint64(sl.s.Epoch) {
		at.Seq = id.Seq(sl.Seq)
	}
	return at
}

func (sl *slot) Exists() bool { return exists(sl.s.PID, int(sl.tid)) }

func (sl *slot) Sleeps() bool {
	st, err := procfs.Default.TaskStat(sl.s.PID, int(sl.tid))
	return err != nil || atomic.LoadUint32(&sl.State) == stub.SlotRunning && st.State != 'R'
}

func (sl *slot) Save() {
	sl.Saved = sl.Slot().Result
	atomic.StoreUint32(&sl.IsSaved, 1)
}

func (sl *slot) Restore() {
	sl.Ret = sl.Saved
	atomic.StoreUint32(&sl.IsSaved, 0)
}

func (sl *slot) Answer(seq id.Seq, ret int64) {
	sl.Ret, sl.Cut, sl.OutLen = ret, 0, 0
	atomic.StoreUint32(&sl.IsSaved, 0)
	sl.Epoch, sl.Seq = uint64(sl.s.Epoch), uint64(seq)
}

func (sl *slot) Lose(c *homeend.Call) int64 {
	sl.s.log.Error("home and host disagree on the serial number of a system call: the call fails with EIO, and the process comes home",
		"process", sl.s.Process, "thread", sl.tid, "call", homeproxy.Lookup(c.Nr).Name, "host_seq", c.Seq, "home_seq", sl.Seq)
	j, ret := job{sl: sl, Call: *c, plan: homeproxy.Plan{Nr: c.Nr, Args: c.Args}}, -int64(kern.EIO)
	j.keepError(&ret)
	return ret
}

// issue hands a call of sl.job to the stub. seq is 0 for the agent's own calls.
func (sl *slot) issue(seq id.Seq, c stub.Call, masked bool) {
	if !sl.s.allows(c.Nr, c.Args) { // one of the agent's own calls, which only save memory
		c.Nr = abi.SysGetpid
	}
	sl.Nr, sl.Args, sl.Cut, sl.Flags = c.Nr, c.Args, 0, 0
	if j := sl.job; masked {
		sl.Flags, sl.Mask, sl.Idle = stub.SlotMask, j.Mask, freeze.IdleMask(&sl.s.actions, j.Mask, sl.s.fds)|j.hold
	}
	sl.send(seq)
}

// send publishes the call in sl, and wakes the slot's thread.
func (sl *slot) send(seq id.Seq) {
	if sl.s.boostLocked(sl); seq != 0 {
		sl.OutLen = 0
	}
	// Mark the slot idle until the stub takes the call. The thread may still be returning from the
	// previous call.
	atomic.StoreUint32(&sl.State, stub.SlotIdle)
	atomic.StoreUint32(&sl.NextReq, atomic.LoadUint32(&sl.Req)+1)
	atomic.StoreUint64(&sl.NextSeq, uint64(seq))
	_ = BeforeCall.Hit() // tests inject only crashes here, no errors
	atomic.AddUint32(&sl.Req, 1)
	_ = BeforeWake.Hit()
	sl.wake()
}

// wake does the steps of send that follow the store to Req.
func (sl *slot) wake() {
	if seq := atomic.LoadUint64(&sl.NextSeq); seq != 0 && atomic.LoadUint32(&sl.Req) == sl.NextReq {
		atomic.StoreUint32(&sl.IsSaved, 0)
		sl.Epoch, sl.Seq = uint64(sl.s.Epoch), seq
	}
	atomic.StoreUint64(&sl.NextSeq, 0)
	kern.FutexWake(&sl.Req, 1)
}

// Threads lists the shadow's threads.
func (s *Shadow) Threads() []id.HomePID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.slots))
}
