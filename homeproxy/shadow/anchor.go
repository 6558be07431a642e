package shadow

import (
	"bytes"
	"slices"

	"mosix/homeproxy"
	"mosix/homeproxy/burst"
	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// Anchored memory is shared memory that stays in the shadow (decision 0035). The shadow executes
// the guest's instructions and futex calls that touch it. A burst is a short sequence of such
// instructions.

// BeforeBurstResult is the fault point between a burst and its result.
var BeforeBurstResult = fault.Register("shadow-after-burst")

// Anchor is an anchored area of a shadow.
type Anchor struct {
	image.Area
	Touches uint64 // number of bursts and futex calls since this agent opened the shadow
}

// readsRingLocked reports whether req is a burst on a ring, which has no effect: such a
// burst cannot write.
func (s *Shadow) readsRingLocked(req homeproxy.Request) bool {
	var t burst.Touch
	if req.Nr != burst.Call || len(req.In) != 1 || !burst.Decode(req.In[0].Data, &t) {
		return false
	}
	r, _, _ := t.Operand()
	a := s.anchorAtLocked(r.Start)
	return a != nil && a.IsRing()
}

// onlyLoads reports whether req is a burst that cannot write.
func onlyLoads(req homeproxy.Request) bool {
	return req.Nr == burst.Call && req.Args[0] == burst.ReadOnly
}

// Anchors returns the anchored areas.
func (s *Shadow) Anchors() []Anchor {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.anchors)
}

// anchorAtLocked returns the anchored area at an address, or nil.
func (s *Shadow) anchorAtLocked(at mem.Addr) *Anchor {
	for i := range s.anchors {
		if a := &s.anchors[i]; a.Contains(at) {
			return a
		}
	}
	return nil
}

// touchLocked is like anchorAtLocked, but also increments the area's Touches.
func (s *Shadow) touchLocked(at mem.Addr) *Anchor {
	a := s.anchorAtLocked(at)
	if a != nil {
		a.Touches++
	}
	return a
}

// planFutex prepares a futex wait or wake on anchored memory. Any other futex call fails with
// EFAULT.
func (s *Shadow) planFutex(sl *slot, j *job, req homeproxy.Request) {
	const timespec = 16
	timed, ok := homeproxy.PlainFutex(req.Args)
	if !ok || timed && (len(req.In) != 1 || len(req.In[0].Data) != timespec) || s.touchLocked(mem.Addr(req.Args[0])) == nil {
		j.answers(homeproxy.Result{Ret: -int64(kern.EFAULT)})
		return
	}
	j.masked, j.plan = true, homeproxy.Plan{Nr: abi.SysFutex, Args: req.Args}
	if timed {
		j.plan.Args[3], j.plan.Writes = uint64(s.dataAddr(sl)), []homeproxy.Write{{Data: req.In[0].Data}}
	}
}

// planBurst prepares the job for a burst. On success the result is 0, and the output is the new
// burst.State. Otherwise it is a restart code, or ENOSYS if the process must execute the
// instruction at home.
func (s *Shadow) planBurst(sl *slot, j *job, req homeproxy.Request) {
	j.masked, j.plan = true, homeproxy.Plan{Nr: burst.Call}
	if t := new(burst.Touch); len(req.In) == 1 && burst.Decode(req.In[0].Data, t) {
		j.touch = t
	}
	j.then = func(ret int64) (homeproxy.Result, bool) {
		_ = BeforeBurstResult.Hit() // tests inject only crashes here, no errors
		res := homeproxy.Result{Ret: ret, Homeward: s.outdated()}
		if ret == 0 {
			res.Out = []homeproxy.Blob{{Data: bytes.Clone(s.Region.SlotData(sl.i)[:burst.DataSize])}}
		}
		return res, true
	}
}

// layBurstLocked compiles j.touch into the region; sl must be idle. On failure the job keeps the
// invalid call number burst.Call, for which the kernel returns ENOSYS.
func (s *Shadow) layBurstLocked(sl *slot, j *job) {
	r, _, _ := j.touch.Operand()
	a := s.touchLocked(r.Start)
	if a == nil || s.outdated() || s.runsBurstLocked() {
		return
	}
	path := procfs.Default.MapFile(s.PID, a.Range)
	f, err := kern.Cached(path)
	if a.IsRing() && f.Size == 0 { // its pages are always there
		f.Size = a.Offset + a.Len()
	} else if err != nil || f.Size <= a.Offset || kern.MayFault(path) {
		return
	}
	g := s.Region
	sp := g.SlotAddr(sl.i) + stub.SlotSP
	// An access beyond the end of the file would raise SIGBUS in the shadow.
	inFile := mem.Range{Start: a.Start, End: (a.Start + mem.Addr(min(f.Size-a.Offset, a.Len()))).PageUp()}
	writable := a.Writable() && !a.IsRing() && !onlyLoads(j.Request)
	b, ok := burst.Compile(j.touch, burst.Place{Area: inFile, Writable: writable, Code: g.Addr(stub.BurstOff), Data: s.dataAddr(sl),
		RIP: g.At(g.Code.At.CallEnd), RSP: sp, R15: g.SlotAddr(sl.i)})
	if !ok {
		return
	}
	copy(g.B[stub.BurstOff:stub.CodeSize], b.Code)
	copy(g.B[sp-g.Base:], b.Context)
	j.plan = homeproxy.Plan{Nr: abi.SysRtSigreturn, Writes: []homeproxy.Write{{Data: b.Data}}}
}

// runsBurstLocked reports whether a thread is running a burst. The region has room for the code of
// only one burst, and hosts send one at a time.
func (s *Shadow) runsBurstLocked() bool {
	for _, sl := range s.slots {
		if sl.Nr == abi.SysRtSigreturn && sl.isBusy() {
			return true
		}
	}
	return false
}

// leaveBurstLocked single-steps the traced thread t to the end of its burst, if the process was
// stopped in the middle of a burst.
func (s *Shadow) leaveBurstLocked(sl *slot, t *tracer.Thread) {
	code := mem.Range{Start: s.Region.Addr(stub.BurstOff), End: s.Region.Addr(stub.CodeSize)}
	if !t.Halted || !code.Contains(mem.Addr(t.Regs.RIP)) {
		return
	}
	burst.Shorten(s.Region.SlotData(sl.i))
	if err := t.Leave(code, burst.CodeSize); err != nil {
		s.log.Warn("cannot finish an access to shared memory for a stopped process", "process", s.Process, "err", err)
	}
	t.Regs.EFlags &^= abi.TrapFlag // POPF has restored a trap flag saved while single-stepping
}
