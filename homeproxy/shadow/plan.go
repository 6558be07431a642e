package shadow

import (
	"slices"
	"strings"
	"syscall"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/burst"
	"mosix/homeproxy/homeend"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/freeze"
)

// Examine implements homeend.Thread.
func (sl *slot) Examine(c *homeend.Call) homeend.Nature {
	switch s := sl.s; {
	case !c.Owed && (s.viewsMemory(sl.tid, c.Request) || sl.needsOwnBuffer(c.Request)), limitsMemory(c.Request):
		return homeend.OnlyAtHome
	case s.readsRingLocked(c.Request), onlyLoads(c.Request), s.swapsHandlerLocked(c.Request), NoCopy.Hit() != nil:
		return homeend.Harmless
	}
	return sl.s.natureOfSignal(sl.tid, c.Request)
}

// needsOwnBuffer reports whether a call would be wrong in pieces, or with a copy of its buffer. An append, a datagram
// and a peek must be whole. With MSG_TRUNC, TCP counts bytes that it does not store.
func (sl *slot) needsOwnBuffer(r homeproxy.Request) bool {
	const rwfAppend, longPeek = 0x10, syscall.MSG_PEEK | syscall.MSG_WAITALL
	row, flags := homeproxy.Lookup(r.Nr), uint64(0)
	if row.Transfer == homeproxy.TransferRecv {
		flags = r.Args[row.FlagArg]
	} else if r.Nr == abi.SysRecvmmsg {
		flags = r.Args[3] & syscall.MSG_TRUNC
	}
	if !r.More && flags&(syscall.MSG_TRUNC|syscall.MSG_WAITALL) == 0 {
		return false
	}
	if protocol := kern.ProtocolOf(sl.s.fdPath(sl.tid, r.Args[0])); protocol != "" {
		tcp := strings.Contains(protocol, "TCP")
		return tcp && flags&syscall.MSG_TRUNC != 0 || flags&longPeek == longPeek ||
			!tcp && protocol != "UNIX-STREAM" && (r.More && !strings.HasPrefix(protocol, "UDP") || flags&syscall.MSG_WAITALL != 0)
	}
	info, _ := procfs.Default.FDInfo(int(sl.tid), int(int32(r.Args[0]))) // zero if it is closed
	return row.WritesFile() && (info.Flags&syscall.O_APPEND != 0 || row.Name == "pwritev2" && r.Args[5]&rwfAppend != 0) && sl.s.isRegular(r.Args[0])
}

// Plan implements homeend.Thread.
func (sl *slot) Plan(c *homeend.Call) (homeend.Work, bool) {
	const closeRange, unshares = 436, 2
	s, j := sl.s, &job{sl: sl, Call: *c, masked: homeproxy.Lookup(c.Nr).NeedsMask(c.Args), shares: ^uint64(0), started: time.Now()}
	if c.Answered {
		j.plan.Nr, sl.job = abi.SysGetpid, j
		return j, false
	}
	if !c.Repeated {
		if !c.Owed && !homeproxy.IsWrite(c.Nr) {
			s.endRoomsLocked()
		}
		s.endBoostsForLocked(c.Request)
		s.noteSignalFDLocked(c.Request)
		s.sharesPositionLocked(c.Nr, c.Args)
		if c.Nr == closeRange && c.Args[2]&unshares != 0 { // CLOSE_RANGE_UNSHARE splits the table
			s.fdTable = isShared
		}
		j.shares, j.ask = s.descriptions.age, s.askLocked(sl.tid, c.Request)
	} else if at := sl.Slot(); at.Busy && !at.Saved {
		sl.job = j
	}
	s.plan(sl, j, c.Request, c.Restart && !c.Repeated)
	return j, len(j.plan.InPlace) > 0
}

// Probe implements homeend.Thread.
func (sl *slot) Probe(c *homeend.Call) homeend.Work {
	const newfstatat, atNoFollow, pathOff = 262, 0x100, 256
	dir, path, follows := homeproxy.Named(c.Request)
	at := uint64(sl.s.dataAddr(sl))
	j := sl.own(tracer.NewCall(newfstatat, dir, at+pathOff, at))
	j.probes = &c.Request
	j.started = time.Now()
	if j.plan.Writes = []homeproxy.Write{{Off: pathOff, Data: append(slices.Clip(path), 0)}}; !follows {
		j.plan.Args[3] = atNoFollow
	}
	return j
}

// Probed implements homeend.Thread.
func (sl *slot) Probed() ledger.Descriptor {
	switch {
	case sl.Ret == 0:
		facts := kern.FactsInStat(sl.s.Region.SlotData(sl.i))
		d := sl.s.kernel.describeProbed(facts)
		d.Watched = sl.s.kernel.isOpenWatched(int(sl.tid), *sl.job.probes, facts)
		return d
	case sl.Ret == -abi.EINTR, abi.IsRestart(sl.Ret):
		return ledger.Descriptor{}
	}
	return ledger.Descriptor{Type: ledger.Closed, Missing: sl.Ret == -int64(syscall.ENOENT) || sl.Ret == -int64(syscall.ENOTDIR)}
}

// Block implements homeend.Thread.
func (sl *slot) Block(mask, set uint64) homeend.Work {
	j := sl.own(stub.Call{Nr: abi.SysGetpid})
	j.masked, j.Mask, j.hold, j.started = true, mask, set, time.Now()
	return j
}

// own returns a job of the agent that makes calls, which must not be empty.
func (sl *slot) own(calls ...stub.Call) *job {
	n := len(calls) - 1
	return &job{sl: sl, pre: calls[:n], plan: homeproxy.Plan{Nr: uint32(calls[n].Nr), Args: calls[n].Args}}
}

// plan prepares job j. It lays out the call's data in the slot, or chooses a substitute call for
// the shadow.
func (s *Shadow) plan(sl *slot, j *job, req homeproxy.Request, restart bool) {
	if restart && sl.Nest == 0 {
		j.plan = homeproxy.Plan{Nr: abi.SysRestartSyscall}
		return
	}
	switch j.Nr {
	case abi.SysRtSigaction:
		s.mirror(sl.i, j, req)
		return
	case abi.SysClone:
		s.planBirth(j)
		return
	case abi.SysMmap:
		s.mapFile(sl, j, req)
		return
	case abi.SysMunmap:
		s.planUnmap(j, req.In)
		return
	case abi.SysFutex:
		s.planFutex(sl, j, req)
		return
	case abi.SysProcessVMReadv, abi.SysProcessVMWritev:
		j.plan = homeproxy.PermitPlan(req.Args[0], s.dataAddr(sl))
		return
	case burst.Call:
		s.planBurst(sl, j, req)
		return
	case abi.SysExit, abi.SysExitGroup:
		s.exits = s.exits || j.Nr == abi.SysExitGroup
		if s.OnExit != nil && len(req.In) == 1 {
			s.OnExit(image.DecodeUsage(req.In[0].Data), uint8(req.Args[0]))
		}
		j.plan = homeproxy.Plan{Nr: j.Nr, Args: [6]uint64{req.Args[0]}}
		return
	}
	plan, errno := homeproxy.Lay(req, s.dataAddr(sl), stub.SlotDataSize)
	for _, ip := range plan.InPlace {
		if (mem.Range{Start: ip.Addr.Page(), End: (ip.Addr + mem.Addr(len(ip.Data))).PageUp()}).Overlaps(s.Region.Range()) {
			errno = int(kern.EFAULT)
		}
	}
	if errno != 0 {
		j.answers(homeproxy.Result{Ret: -int64(errno)})
		return
	}
	for _, a := range plan.InPlacePages() {
		if j.Repeated { // the first request has made it accessible
			s.inPlace[a] = true
		} else if !s.inPlace[a] { // the page is inaccessible, even if another thread is about to map it
			s.inPlace[a] = false
			// Memory that the guest has mapped after the move does not exist in the shadow, so mmap
			// creates the page. If the page exists, mmap fails and mprotect makes it accessible.
			j.pre = append(j.pre, stub.Call{Nr: abi.SysMmap, Args: [6]uint64{uint64(a), mem.PageSize, abi.ProtRead | abi.ProtWrite, abi.MapPrivate | abi.MapAnonymous | abi.MapFixedNoReplace, ^uint64(0)}})
			j.pre = append(j.pre, stub.Call{Nr: abi.SysMprotect, Args: [6]uint64{uint64(a), mem.PageSize, abi.ProtRead | abi.ProtWrite}})
		}
	}
	if restart {
		plan = plan.Resume()
	}
	if j.plan = plan; j.Aimed {
		j.plan.Args[0] = s.inner(sl.tid)
	}
}

// answers plans a job whose result is res, whatever the stub's call returns.
func (j *job) answers(res homeproxy.Result) {
	j.plan, j.then = homeproxy.Plan{Nr: abi.SysGetpid}, func(int64) (homeproxy.Result, bool) { return res, true }
}

// mirror applies the guest's new signal action to the shadow, before the host's kernel applies it
// to the guest. It uses the data area of slot i.
func (s *Shadow) mirror(i int, j *job, req homeproxy.Request) {
	j.plan = homeproxy.Plan{Nr: abi.SysGetpid}
	j.then = func(ret int64) (homeproxy.Result, bool) {
		if s.updateIdleMasksLocked(); abi.IsRestart(ret) {
			return homeproxy.Result{Ret: ret}, true
		}
		return homeproxy.Result{}, true
	}
	sig, act, ok := actionIn(req)
	if !ok {
		return
	}
	h := s.Region.Header()
	if h.Defaults &^= abi.SigBit(sig); act.Handler == abi.SigDfl {
		h.Defaults |= abi.SigBit(sig)
	}
	s.actions[sig], h.Set = act, h.Set|abi.SigBit(sig)
	data := s.Region.SlotData(i)
	freeze.ShadowAction(s.Region, sig, s.actions[sig]).Put(data)
	j.plan = homeproxy.Plan{Nr: abi.SysRtSigaction, Args: [6]uint64{uint64(sig), uint64(s.Region.SlotAddr(i) + stub.SlotDataOff), 0, 8}}
}

// actionIn returns the signal and its new action, if req is an rt_sigaction that can set one.
func actionIn(req homeproxy.Request) (sig int, act abi.SigAction, ok bool) {
	sig = int(req.Args[0])
	if req.Nr != abi.SysRtSigaction || len(req.In) != 1 || len(req.In[0].Data) < abi.SigActionSize || sig < 1 || sig > abi.NSig {
		return 0, act, false
	}
	return sig, abi.GetSigAction(req.In[0].Data), sig != abi.SIGKILL && sig != abi.SIGSTOP
}

// swapsHandlerLocked reports whether req only replaces one handler by another. Nothing changes in the shadow then.
func (s *Shadow) swapsHandlerLocked(req homeproxy.Request) bool {
	sig, act, ok := actionIn(req)
	old := s.actions[sig]
	return ok && sig != abi.SIGCHLD && min(act.Handler, old.Handler) > abi.SigIgn && (act.Flags|old.Flags)&abi.SAResetHand == 0
}
