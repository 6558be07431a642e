package guest

import (
	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/migrator/thaw"
)

const (
	sysTime         = 201
	sysGettimeofday = 96
)

// bothLocked serves the calls of class Both, in which guest and shadow must agree.
func (g *Guest) bothLocked(c *call, row *homeproxy.Row, args [6]uint64) step {
	switch c.Nr {
	case abi.SysRtSigaction:
		return g.sigactionLocked(c, args)
	case abi.SysMmap:
		if args[3]&abi.MapDroppable != 0 {
			g.advised.Add(1)
			return hostend.Proceed
		}
		if args[2]&abi.ProtExec != 0 && g.Region.Lacking().Host&stub.ShowsCPUID != 0 { // a new library may ask the processor
			return hostend.ComeHome(row.Name)
		}
		// The shadow maps the file first, and home sends the missing content: see mapResultLocked.
		return hostend.Forward(homeproxy.Request{Nr: c.Nr, Args: args})
	case abi.SysMremap, abi.SysMincore, abi.SysMbind, abi.SysMprotect:
		// For a mapping of a file the process goes home, where the file, its mount and its cached pages are.
		if r := (mem.Range{Start: mem.Addr(args[0]), End: mem.Addr(args[0] + max(args[1], 1))}); !g.mapsFileLocked(r) && !g.meetsAnchor(r) {
			if c.Nr == abi.SysMbind {
				g.advised.Add(1)
			}
			return hostend.Proceed
		}
	case abi.SysMadvise:
		g.advised.Add(1)
		return hostend.Proceed
	case abi.SysExitGroup:
		return g.exitLocked(args)
	case abi.SysClone, abi.SysClone3:
		return g.cloneLocked(c, row.Name, args)
	case abi.SysExit:
		return g.exitThreadLocked(c, args)
	case abi.SysTgkill, abi.SysRtTgsigqueue:
		return g.signalLocked(c, row, id.HomePID(int32(args[0])), hostend.Target{TID: id.HomePID(int32(args[1]))}, int(int32(args[2])))
	case abi.SysTkill:
		return g.signalLocked(c, row, g.Leader, hostend.Target{TID: id.HomePID(int32(args[0]))}, int(int32(args[1])))
	case abi.SysRtSigqueueinfo:
		return g.signalLocked(c, row, id.HomePID(int32(args[0])), hostend.Target{Process: true}, int(int32(args[1])))
	case abi.SysClockGettime, sysGettimeofday, sysTime:
		if c.Nr == abi.SysClockGettime && countsCPU(uint32(args[0])) {
			return g.cpuClockLocked(c, row, args)
		}
		return hostend.Answer(g.readClock(c.Nr, args))
	case sysGetrusage, sysTimes, abi.SysPrlimit, sysSetrlimit: // amendLocked completes home's answer
		return g.forwardLocked(c)
	case abi.SysFutex:
		// The call has a deadline of CLOCK_REALTIME, for which the guest's kernel uses the host's clock.
		if off := g.realtime() - kern.Now(kern.ClockRealtime); max(off, -off) < clocksAgree {
			return hostend.Proceed
		}
	}
	return hostend.ComeHome(row.Name)
}

// Advised counts the calls that may have given an area image.Droppable, image.LocalNode or an advice for fork.
func (g *Guest) Advised() uint64 { return g.advised.Load() }

// clocksAgree is the largest difference, in ns, at which two real-time clocks count as equal. A
// node cannot measure another node's clock more precisely.
const clocksAgree = 1_000_000

// sigactionLocked sets the action at home first, so that the shadow does not record signals under
// the old action. Then the guest's own kernel makes the call.
func (g *Guest) sigactionLocked(c *call, args [6]uint64) step {
	if g.handlerBlocksCaught(args) {
		return hostend.ComeHome("rt_sigaction")
	}
	if s, ok := g.ownActionLocked(c, args); ok {
		return s
	}
	var act [abi.SigActionSize]byte
	if n, _ := g.ReadMemory(mem.Addr(args[1]), act[:]); args[1] == 0 || n != len(act) {
		return hostend.Proceed // the guest's kernel returns the old action, or EFAULT
	}
	// Home makes the call with the thread's signal mask. Pending signals that the old action
	// ignores are dropped.
	mask := g.signalsLocked(c.host).Blocked
	return hostend.Forward(homeproxy.Request{Nr: c.Nr, Args: args, Mask: mask, In: []homeproxy.Blob{{Addr: mem.Addr(args[1]), Data: act[:]}}})
}

// exitLocked ends the process. The shadow ends first, so that its parent gets the exit status even
// if this host fails. Home then ends the guest.
func (g *Guest) exitLocked(args [6]uint64) step {
	return hostend.Forward(homeproxy.Request{Nr: abi.SysExitGroup, Args: args, In: []homeproxy.Blob{{Data: g.usageLocked(0).Encode()}}})
}

// exitThreadLocked ends one thread at home and on this host. The exit of the last thread ends the
// process.
func (g *Guest) exitThreadLocked(c *call, args [6]uint64) step {
	switch {
	case g.threads.count() == 1, g.threads.count() == 2 && g.threads.retired && c.TID != g.Leader: // the process gets the exit status of its last thread
		return g.exitLocked(args)
	case c.TID == g.Leader: // see retire.go
		if g.threads.retired {
			return hostend.Retire
		} else if g.holdsRobustMutex(c.host) {
			return hostend.ComeHome("exit")
		}
		return c.stop(g.tellOfEnd)
	}
	g.threads.end(c.TID)
	g.table.EndThread(c.TID)
	g.Den.dropTask(c.host, g)
	g.Den.freeNote(c.TID)
	thaw.ForgetUnblocked(g.Region, c.host)
	return g.machine.EndThread(c.Call)
}

// signalLocked serves tkill, tgkill and sigqueue. Signals within the process are sent by the guest's
// kernel. Home sends signals for other processes, stop and continue signals, and blocked signals
// that a signalfd can read.
func (g *Guest) signalLocked(c *call, row *homeproxy.Row, tgid id.HomePID, to hostend.Target, sig int) step {
	own, valid := to.Process || g.threads.has(to.TID), sig > 0 && sig <= abi.NSig
	switch {
	case tgid != g.Leader || !own || sig == abi.SIGSTOP || sig == abi.SIGCONT || abi.DefaultStops(sig):
		return g.forwardLocked(c)
	case g.dumpsLocked(sig) && !g.machine.IsBlocked(to, sig):
		return hostend.ComeHome(row.Name)
	case !valid:
		return hostend.Proceed
	case sig >= abi.FirstRealTime && g.status.hasBacklog(g.PID, c.host, 0):
		return hostend.ComeHome(manySignals)
	}
	c.WrongUID = !g.showsUID && (c.Nr == abi.SysTgkill || c.Nr == abi.SysTkill)
	return g.machine.Kill(c.Call, to, sig, func() (abi.Siginfo, bool) { return g.infoLocked(c, sig) }, func() step { return g.forwardLocked(c) })
}

// infoLocked returns the siginfo that the call c sends. ok is false if the kernel may refuse it.
func (g *Guest) infoLocked(c *call, sig int) (si abi.Siginfo, ok bool) {
	const copied = 48 // the kernel's own siginfo is shorter than the program's
	code := abi.SITkill
	le.PutUint32(si[8:], uint32(code))
	le.PutUint32(si[16:], uint32(g.Leader))
	le.PutUint32(si[20:], g.uid)
	if at, queues := map[uint32]uint64{abi.SysRtSigqueueinfo: c.Args[2], abi.SysRtTgsigqueue: c.Args[3]}[c.Nr]; queues {
		if n, err := g.ReadMemory(mem.Addr(at), si[:copied]); err != nil || n < copied || si.Code() != abi.SIQueue {
			return si, false
		}
	}
	le.PutUint32(si[:], uint32(sig))
	return si, g.status.hasRoom(g.PID, c.host)
}

// readClock serves a call that reads the real-time clock, with home's time. It returns the call's
// result.
func (g *Guest) readClock(nr uint32, args [6]uint64) int64 {
	put := func(at uint64, words ...int64) bool {
		var b []byte
		for _, w := range words {
			b = le.AppendUint64(b, uint64(w))
		}
		return g.copiesOut(at, b)
	}
	var ret int64
	var ok bool
	switch ns := g.realtime(); nr {
	case abi.SysClockGettime:
		if args[0] == 11 { // CLOCK_TAI is ahead of UTC by whole seconds
			ns += taiOffset() * 1e9
		}
		ok = put(args[1], ns/1e9, ns%1e9)
	case sysGettimeofday: // the second argument gets the time zone
		ok = (args[0] == 0 || put(args[0], ns/1e9, ns%1e9/1000)) && (args[1] == 0 || put(args[1], 0))
	default:
		ret = ns / 1e9
		ok = args[0] == 0 || put(args[0], ret)
	}
	if !ok {
		return -int64(kern.EFAULT)
	}
	return ret
}

// taiOffset returns TAI minus UTC in seconds, according to this host's kernel.
func taiOffset() int64 { return (kern.Now(11) - kern.Now(kern.ClockRealtime) + 5e8) / 1e9 }
