package shadow

import (
	"slices"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/burst"
	"mosix/homeproxy/homeend"
	"mosix/homeproxy/late"
	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/migrator/freeze"
)

// job implements homeend.Work. Its Call is zero for work of the agent.
type job struct {
	homeend.Call
	sl      *slot
	pre     []stub.Call // the calls that prepare it
	plan    homeproxy.Plan
	then    func(ret int64) (homeproxy.Result, bool) // if set, it replaces Result and Complete
	masked  bool                                     // Mask is the thread's signal mask during the call
	hold    uint64                                   // signals that stay blocked after the call
	started time.Time                                // zero for work of the agent for which the guest does not wait
	probes  *homeproxy.Request                       // the call whose file a probe looks at
	touch   *burst.Touch
	birth   *homeproxy.Birth
	child   int // slot index of the thread that a clone creates
	ask     *ticket
	shares  uint64 // descriptions.age at the start; MaxUint64 if repeated
}

func (j *job) Start() homeend.State {
	sl, s := j.sl, j.sl.s
	noRoom := sl.job == j && sl.Nr == abi.SysMprotect && sl.Ret == -int64(kern.ENOMEM) // a resource limit forbids an InPlace page
	// The guest may have mapped other memory over a shared area, into which the shadow must not write.
	shared := slices.ContainsFunc(j.plan.InPlacePages(), func(at mem.Addr) bool {
		a := image.Find(s.leftWith, at)
		return a != nil && a.Shared && !a.Fixed()
	})
	switch sl.job = j; {
	case j.birth != nil:
		return s.startBirth(sl, j)
	case j.touch != nil:
		s.layBurstLocked(sl, j)
	case j.Seq != 0 && (noRoom || shared || !s.allowsJob(j)):
		return homeend.Idle
	case len(j.pre) > 0:
		sl.issue(0, j.pre[0], false)
		j.pre = j.pre[1:]
		return homeend.Preparing
	}
	for _, a := range j.plan.InPlacePages() {
		s.inPlace[a] = true
	}
	if s.store != nil && len(j.plan.InPlace) > 0 { // the call overwrites pages of the copy
		if err := s.store.Save(pageRanges(j.plan.InPlacePages()), true); err != nil {
			s.log.Warn("cannot save the pages that a system call overwrites: the process comes home", "process", s.Process, "err", err)
			return homeend.Idle
		}
	}
	for _, w := range j.plan.Writes {
		copy(s.Region.SlotData(sl.i)[w.Off:], w.Data)
	}
	for _, ip := range j.plan.InPlace {
		if _, err := s.mem.WriteAt(ip.Data, int64(ip.Addr)); err != nil {
			s.log.Warn("cannot write the input of a system call into the shadow: the process comes home", "process", s.Process, "at", ip.Addr, "err", err)
			return homeend.Idle
		}
	}
	s.useReserveLocked(j)
	sl.issue(j.Seq, stub.Call{Nr: uint64(j.plan.Nr), Args: late.In(s.Region).Before(j.lateCall())}, j.masked)
	return homeend.Calling
}

func (j *job) lateCall() late.Call {
	return late.Call{TID: int(j.sl.tid), Seq: uint64(j.Seq), Nr: uint64(j.plan.Nr), Args: j.plan.Args, Owed: j.Owed}
}

// keepError keeps the error *ret of a write that was answered early, or replaces *ret by such an error.
func (j *job) keepError(ret *int64) {
	if failure := late.In(j.sl.s.Region).After(j.lateCall(), ret); failure != "" {
		j.sl.s.log.Warn("a write that was answered early has failed: the next call on that file returns the error", "process", j.sl.s.Process, "err", failure)
	}
}

func (j *job) Result() (res homeproxy.Result, ok bool) {
	sl, s, row, ret := j.sl, j.sl.s, homeproxy.Lookup(j.Nr), j.sl.Slot().Result
	if j.then != nil {
		return j.then(ret)
	}
	if ret == -abi.EINTR {
		res.Left = s.left(j)
		switch code := row.RestartCode(j.Args); {
		// ERESTARTSYS never shows as EINTR here, because the stub's signal handler has SA_RESTART.
		// That handler prevents the restart, returns -ERESTARTSYS itself and sets Cut to CutBefore.
		case sl.Cut == stub.CutAfter && code != -abi.ERestartSys:
			ret = code
		case sl.Cut == 0 && atomic.LoadUint32(&sl.OutLen) == cancelled:
			ret = -abi.ERestartNoHnd // Interrupt has ended the call, not a signal
		}
	}
	if ret == -abi.ENOSPC && s.needsReserveLocked(j) {
		ret = -abi.ERestartNoInt // the host repeats the write
	}
	kept := &sl.Saved // a repeated request gets the same answer
	if atomic.LoadUint32(&sl.IsSaved) == 0 {
		kept, sl.Ret, sl.Cut = &sl.Ret, ret, 0
	}
	*kept = ret
	if j.keepError(kept); *kept == -abi.ERestartBlock && j.Nr != abi.SysRestartSyscall {
		sl.Nest = j.Nr
	}
	data := s.Region.SlotData(sl.i)
	res.Ret, res.Regular = *kept, row.AsksRegular(j.Args, *kept, j.More) && s.isRegular(j.Args[0])
	res.Out = j.plan.Collect(res.Ret, func(off, n int) []byte {
		if off < 0 || n < 0 || off+n > len(data) {
			return nil
		}
		return append([]byte(nil), data[off:off+n]...)
	}, func(a mem.Addr, n int) []byte {
		b := make([]byte, n)
		if _, err := s.mem.ReadAt(b, int64(a)); err != nil {
			return nil
		}
		return b
	})
	if s.Amend != nil {
		s.Amend(j.Nr, j.Args, res.Ret, res.Out)
	}
	return res, true
}

func (j *job) Complete(res *homeproxy.Result, used bool) {
	s, tid, row := j.sl.s, j.sl.tid, homeproxy.Lookup(j.Nr)
	if j.then != nil {
		return
	}
	res.Vouch = s.vouchLocked(j, res.Ret, res.Out)
	s.checkNewLocked(tid, j.Nr, res.Ret)
	s.sharesPositionLocked(j.Nr, j.Args)
	if j.Nr == abi.SysSetrlimit || j.Nr == abi.SysPrlimit {
		s.limits.Add(1)
	} else if !row.MovesData() && homeproxy.ReachOf(j.Request) == homeproxy.ReachesWorld {
		s.kernel.locks = nil // another thread may have asked for them during this call
	}
	if !used {
		return
	}
	if s.OnChange != nil && res.Ret >= 0 && row.LooksAfter(j.Args) {
		s.OnChange()
	}
	res.View, res.Out = s.viewOf(tid, row, j, res.Ret, res.Out)
	res.File, res.Position = s.fileOfLocked(tid, j, res.Ret)
	res.Took, res.Homeward = time.Since(j.started), s.outdated() || j.sl.OutLen == inexact
	res.Device, res.Room = s.deviceOfLocked(j, res.Ret), s.roomOfLocked(tid, j, res.Ret)
}

// left returns the remaining socket timeout of the interrupted call j, or 0 if the socket has no
// timeout.
func (s *Shadow) left(j *job) time.Duration {
	form := abi.TimeoutOf(uint64(j.Nr))
	fd := int(int32(uint32(j.Args[0])))
	if form != abi.TimeoutReceive && form != abi.TimeoutSend {
		return 0
	}
	d := freeze.SocketTimeout(s.PID, s.pidfd, fd, form == abi.TimeoutSend)
	if d == 0 {
		return 0
	}
	return max(d-time.Since(j.started), time.Microsecond)
}
