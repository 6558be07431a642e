package guest

import (
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/migrator/thaw"
)

const (
	sysTime         = 201
	sysGettimeofday = 96
)

// bothLocked serves the calls of class Both, in which guest and shadow must agree.
func (g *Guest) bothLocked(c *call, row *homeproxy.Row, args [6]uint64) step {
	switch c.nr {
	case abi.SysRtSigaction:
		return g.sigactionLocked(c, args)
	case abi.SysMmap:
		// The shadow maps the file first, and home sends the missing content: see mapResultLocked.
		if g.interruptedLocked(c.host) {
			return repeat
		}
		return forward(homeproxy.Request{Nr: c.nr, Args: args})
	case abi.SysMremap, abi.SysMincore:
		// For a mapping of a file the process goes home, where the file and its cached pages are.
		if r := (mem.Range{Start: mem.Addr(args[0]), End: mem.Addr(args[0] + max(args[1], 1))}); !g.mapsFileLocked(r) && !g.meetsAnchor(r) {
			return proceed
		}
	case abi.SysExitGroup:
		return g.exitLocked(args)
	case abi.SysClone, abi.SysFork, abi.SysVfork, abi.SysClone3:
		return g.cloneLocked(c, row.Name, args)
	case abi.SysExecve, abi.SysExecveat:
		return g.execLocked(c, row.Name, args)
	case abi.SysExit:
		return g.exitThreadLocked(c, args)
	case abi.SysTgkill, abi.SysRtTgsigqueue:
		return g.signalLocked(c, row, id.HomePID(int32(args[0])), target{tid: id.HomePID(int32(args[1]))}, int(int32(args[2])))
	case abi.SysTkill:
		return g.signalLocked(c, row, g.Leader, target{tid: id.HomePID(int32(args[0]))}, int(int32(args[1])))
	case abi.SysRtSigqueueinfo:
		return g.signalLocked(c, row, id.HomePID(int32(args[0])), target{process: true}, int(int32(args[1])))
	case abi.SysClockGettime, sysGettimeofday, sysTime:
		if c.nr == abi.SysClockGettime && countsCPU(uint32(args[0])) {
			return g.cpuClockLocked(c, row, args)
		}
		return answer(g.readClock(c.nr, args))
	case sysGetrusage, sysTimes, abi.SysPrlimit, sysSetrlimit: // amendLocked completes home's answer
		return g.forwardLocked(c, row, args)
	case abi.SysFutex:
		// The call has a deadline of CLOCK_REALTIME, for which the guest's kernel uses the host's clock.
		if off := g.realtime() - kern.Now(kern.ClockRealtime); max(off, -off) < clocksAgree {
			return proceed
		}
	case abi.SysPrctl: // home makes the call first and, if it succeeds there, the guest's kernel
		req, errno, class := homeproxy.NewCall(c.nr, args).Gather(g)
		if errno != 0 {
			return answer(-int64(errno))
		}
		if class == homeproxy.Both {
			return forward(req)
		}
	}
	return comeHome(row.Name)
}

// clocksAgree is the largest difference, in ns, at which two real-time clocks count as equal. A
// node cannot measure another node's clock more precisely.
const clocksAgree = 1_000_000

// sigactionLocked sets the action at home first, so that the shadow does not record signals under
// the old action. Then the guest's own kernel makes the call.
func (g *Guest) sigactionLocked(c *call, args [6]uint64) step {
	if g.handlerBlocksSIGILL(args) {
		return comeHome("rt_sigaction")
	}
	if s, ok := g.ownActionLocked(c, args); ok {
		return s
	}
	var act [abi.SigActionSize]byte
	if n, _ := g.ReadMemory(mem.Addr(args[1]), act[:]); args[1] == 0 || n != len(act) {
		return proceed // the guest's kernel returns the old action, or EFAULT
	}
	// Home makes the call with the thread's signal mask. Pending signals that the old action
	// ignores are dropped.
	mask := g.signalState(c.host).blocked
	return forward(homeproxy.Request{Nr: c.nr, Args: args, Mask: mask, In: []homeproxy.Blob{{Addr: mem.Addr(args[1]), Data: act[:]}}})
}

// exitLocked ends the process. The shadow ends first, so that its parent gets the exit status even
// if this host fails. Home then ends the guest.
func (g *Guest) exitLocked(args [6]uint64) step {
	return forward(homeproxy.Request{Nr: abi.SysExitGroup, Args: args, In: []homeproxy.Blob{{Data: g.usageLocked(0).Encode()}}})
}

// exitThreadLocked ends one thread at home and on this host. The exit of the last thread ends the
// process.
func (g *Guest) exitThreadLocked(c *call, args [6]uint64) step {
	switch {
	case g.threads.count() == 1, g.threads.count() == 2 && g.threads.retired && c.tid != g.Leader: // the process gets the exit status of its last thread
		return g.exitLocked(args)
	case c.tid == g.Leader: // see retire.go
		if c.retired = g.threads.retired; c.retired {
			return hold(nil)
		}
		return hold(func() { g.atStop(c, g.tellOfEnd) })
	}
	exit := g.threads.end(c.tid, args[0])
	g.sendOwnLocked(c.tid, exit.seq, exit.request())
	for i := range g.signals.waiting { // kickLocked may have chosen this thread to queue these signals
		s := &g.signals.waiting[i]
		if g.inheritLocked(s); s.process {
			g.kickLocked(*s, true)
		}
	}
	g.timers.forget(c.tid)
	g.table.EndThread(c.tid)
	g.Den.dropTask(c.host, g)
	g.Den.freeNote(c.tid)
	thaw.ForgetUnblocked(g.Region, c.host)
	return proceed
}

// target is the receiver of a signal: one thread, or the whole process.
type target struct {
	tid     id.HomePID
	process bool
}

// signalLocked serves tkill, tgkill and sigqueue. Signals within the process are sent by the guest's
// kernel. Home sends signals for other processes, stop and continue signals, and blocked signals
// that a signalfd can read.
func (g *Guest) signalLocked(c *call, row *homeproxy.Row, tgid id.HomePID, to target, sig int) step {
	own, valid := to.process || g.threads.has(to.tid), sig > 0 && sig <= abi.NSig
	switch {
	case tgid != g.Leader || !own || sig == abi.SIGSTOP || sig == abi.SIGCONT || abi.DefaultStops(sig),
		valid && g.signals.fds&abi.SigBit(sig) != 0 && g.blockedByLocked(to.tid, to.process, sig):
		return g.forwardLocked(c, row, c.notif.Args)
	case g.dumpsHereLocked(to.tid, to.process, sig):
		return comeHome(row.Name)
	case !valid:
		return proceed
	case to.tid != c.tid && g.Copies.delaysSignalLocked(to, sig) && !g.threads.of(c.tid).needs:
		return park
	}
	g.threads.interrupt(to, sig)
	tids := []id.HomePID{to.tid}
	if to.process { // the kernel chooses the thread, and does not say which
		tids = g.threads.tids()
	}
	// A thread in a forwarded call would not notice the signal. So the receiver's call is cancelled
	// once the signal is pending.
	for _, tid := range tids {
		t := g.threads.of(tid)
		t.sentTo = sentTo{t.sentTo.signals | abi.SigBit(sig), time.Now()}
		if x := g.calls[tid]; x != nil && x.atHome() {
			g.watchForSignalLocked(x, abi.SigBit(sig))
		}
	}
	return proceed
}

// sentTo records the signals that other threads have just sent to a thread. The thread may be
// entering a call whose notification has not arrived yet. The signal does not interrupt that call,
// so this agent must poll for the signal.
type sentTo struct {
	signals uint64
	at      time.Time
}

// recentSignal is how long new calls of a thread are watched after a signal was sent to it. The
// sender may wait that long for a processor, for example under a CPU quota.
const recentSignal = 10 * time.Second

// watchForRecentSignalLocked is watchForSignal for a call that has just been sent home.
func (g *Guest) watchForRecentSignalLocked(c *call) {
	s := g.threads.of(c.tid).sentTo
	switch {
	case s.signals == 0:
	case time.Since(s.at) > recentSignal:
		g.threads.of(c.tid).sentTo = sentTo{}
	default:
		g.watchForSignalLocked(c, s.signals)
	}
}

// watchForSignalLocked cancels the forwarded call t when its thread gets a signal in the mask signals.
func (g *Guest) watchForSignalLocked(t *call, signals uint64) {
	one := t.sent != 0 // a running pollForSignal checks all signals in t.sent
	t.sent |= signals
	t.sentAt = time.Now()
	if !one {
		g.startLocked(func() { g.pollForSignal(t) })
	}
}

// pollForSignal cancels the forwarded call t once its thread has a signal to take. A signal comes
// at once, or much later if its sender has to wait for a processor. So the call is watched until it
// ends. Each pause is a quarter of the time since the signal was sent, up to a second.
func (g *Guest) pollForSignal(t *call) {
	for {
		since, done := g.pollOnce(t)
		if done {
			return
		}
		select {
		case <-g.done:
			return
		case <-time.After(min(max(since/4, 50*time.Microsecond), time.Second)):
		}
	}
}

// pollOnce checks once whether the thread of t has a signal. since is the time since the latest
// signal was sent. done means that no further check is needed.
func (g *Guest) pollOnce(t *call) (since time.Duration, done bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if since = time.Since(t.sentAt); g.calls[t.tid] != t || !t.atHome() || g.leaving || g.stopped() {
		t.sent = 0
		return since, true
	}
	st := g.signalState(t.host)
	pending := t.hasSignal(st)
	if pending {
		g.threads.of(t.tid).sentTo = sentTo{}
		g.cancelLocked(t)
	}
	if pending || t.sent&(^st.blocked|t.awaits) == 0 {
		t.sent = 0
		return since, true
	}
	return since, false
}

// readClock serves a call that reads the real-time clock, with home's time. It returns the call's
// result.
func (g *Guest) readClock(nr uint32, args [6]uint64) int64 {
	ns := g.realtime()
	put := func(a uint64, lo, hi int64) int64 {
		var b [16]byte
		le.PutUint64(b[:], uint64(lo))
		le.PutUint64(b[8:], uint64(hi))
		if n, err := g.WriteMemory(mem.Addr(a), b[:]); err != nil || n != 16 {
			return -int64(kern.EFAULT)
		}
		return 0
	}
	var ret int64
	switch nr {
	case abi.SysClockGettime:
		if args[0] == 11 { // CLOCK_TAI is ahead of UTC by whole seconds
			ns += int64(taiOffset()) * 1e9
		}
		ret = put(args[1], ns/1e9, ns%1e9)
	case sysGettimeofday:
		if args[0] != 0 {
			ret = put(args[0], ns/1e9, ns%1e9/1000)
		}
		if args[1] != 0 && ret == 0 {
			var zone [8]byte
			if n, err := g.WriteMemory(mem.Addr(args[1]), zone[:]); err != nil || n != len(zone) {
				ret = -int64(kern.EFAULT)
			}
		}
	default:
		ret = ns / 1e9
		if args[0] != 0 {
			var b [8]byte
			le.PutUint64(b[:], uint64(ret))
			if n, err := g.WriteMemory(mem.Addr(args[0]), b[:]); err != nil || n != len(b) {
				ret = -int64(kern.EFAULT)
			}
		}
	}
	return ret
}

// taiOffset returns TAI minus UTC in seconds, according to this host's kernel.
func taiOffset() int64 { return (kern.Now(11) - kern.Now(kern.ClockRealtime) + 5e8) / 1e9 }
