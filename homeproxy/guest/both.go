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

// both serves the calls of class Both, in which guest and shadow must agree. The caller holds mu.
func (g *Guest) both(c *call, row *homeproxy.Row, args [6]uint64) {
	switch c.nr {
	case abi.SysRtSigaction:
		g.sigaction(c, args)
	case abi.SysMmap:
		g.mapFile(c, args)
	case abi.SysMremap:
		g.remap(c, row, args)
	case abi.SysExitGroup:
		// The shadow ends first, so that its parent gets the exit status even if this host fails.
		// Home then ends the guest.
		g.dispatch(c, homeproxy.Request{Nr: c.nr, Args: args, In: g.lastUsage()})
	case abi.SysClone, abi.SysFork, abi.SysVfork, abi.SysClone3:
		g.clone(c, row.Name, args)
	case abi.SysExecve, abi.SysExecveat:
		g.exec(c, row.Name, args)
	case abi.SysExit:
		g.exitThread(c, args)
	case abi.SysTgkill, abi.SysRtTgsigqueue:
		g.signal(c, row, args, id.HomePID(int32(args[0])), target{tid: id.HomePID(int32(args[1]))}, int(int32(args[2])))
	case abi.SysTkill:
		g.signal(c, row, args, g.Process.PID, target{tid: id.HomePID(int32(args[0]))}, int(int32(args[1])))
	case abi.SysRtSigqueueinfo:
		g.signal(c, row, args, id.HomePID(int32(args[0])), target{process: true}, int(int32(args[1])))
	case abi.SysClockGettime, sysGettimeofday, sysTime:
		if c.nr == abi.SysClockGettime && countsCPU(uint32(args[0])) {
			g.cpuClock(c, row, args)
			return
		}
		g.clock(c, args)
	case sysGetrusage, sysTimes, abi.SysPrlimit, sysSetrlimit: // amend completes home's answer
		g.forward(c, row, args)
	case abi.SysFutex:
		g.futex(c, row)
	case abi.SysPrctl:
		g.homeFirst(c, args)
	default:
		g.comeHome(c, row.Name)
	}
}

// sigaction sets the action at home first, so that the shadow does not record signals under the old
// action. Then the guest's own kernel makes the call.
func (g *Guest) sigaction(c *call, args [6]uint64) {
	if g.handlerBlocksSIGILL(args) {
		g.comeHome(c, "rt_sigaction")
		return
	}
	if g.ownAction(c, args) {
		return
	}
	if args[1] == 0 {
		g.proceed(c.id)
		return
	}
	var act [abi.SigActionSize]byte
	if n, err := g.ReadMemory(mem.Addr(args[1]), act[:]); err != nil || n != len(act) {
		g.proceed(c.id) // the guest's kernel returns EFAULT
		return
	}
	// Home makes the call with the thread's signal mask. Pending signals that the old action
	// ignores are dropped.
	mask := g.signalState(c.host).blocked
	g.dispatch(c, homeproxy.Request{Nr: c.nr, Args: args, Mask: mask, In: []homeproxy.Blob{{Addr: mem.Addr(args[1]), Data: act[:]}}})
}

// homeFirst makes a call at home and, if it succeeds there, in the guest.
func (g *Guest) homeFirst(c *call, args [6]uint64) {
	hc := homeproxy.NewCall(c.nr, args)
	req, errno, class := hc.Gather(g)
	switch {
	case errno != 0:
		g.reply(c, -int64(errno))
	case class != homeproxy.Both:
		g.comeHome(c, hc.Row.Name)
	default:
		g.dispatch(c, req)
	}
}

// exitThread ends one thread at home and on this host. The exit of the last thread ends the
// process.
func (g *Guest) exitThread(c *call, args [6]uint64) {
	switch {
	case g.threads.count() == 1, g.threads.count() == 2 && g.threads.retired && c.tid != g.Process.PID: // the process gets the exit status of its last thread
		g.dispatch(c, homeproxy.Request{Nr: abi.SysExitGroup, Args: args, In: g.lastUsage()})
		return
	case c.tid == g.Process.PID:
		g.retire(c)
		return
	}
	g.sendExitLocked(c.tid, g.threads.end(c.tid, args[0]))
	for i := range g.signals.waiting { // kick may have chosen this thread to queue these signals
		s := &g.signals.waiting[i]
		if g.inheritLocked(s); s.process {
			g.kick(*s, true)
		}
	}
	g.forgetTimersLocked(c.tid)
	delete(g.names.views, c.tid)
	g.forgetEndsOfLocked(c.tid)
	g.Den.dropTask(c.host, g)
	g.Den.freeNote(c.tid)
	thaw.ForgetUnblocked(g.Region, c.host)
	g.proceed(c.id)
}

func (g *Guest) sendExitLocked(tid id.HomePID, exit threadExit) {
	g.link.Call(tid, exit.seq, homeproxy.Request{Nr: abi.SysExit, Args: [6]uint64{exit.status}}, false)
}

// target is the receiver of a signal: one thread, or the whole process.
type target struct {
	tid     id.HomePID
	process bool
}

// signal serves tkill, tgkill and sigqueue. Signals within the process are sent by the guest's
// kernel. Home sends signals for other processes, stop and continue signals, and blocked signals
// that a signalfd can read.
func (g *Guest) signal(c *call, row *homeproxy.Row, args [6]uint64, tgid id.HomePID, to target, sig int) {
	own := to.process || g.threads.has(to.tid)
	if tgid != g.Process.PID || !own || sig == abi.SIGSTOP || sig == abi.SIGCONT || abi.DefaultStops(sig) || sig > 0 && sig <= abi.NSig && g.signals.fds&abi.SigBit(sig) != 0 && g.blockedBy(to.tid, to.process, sig) {
		g.forward(c, row, args)
		return
	}
	if g.dumpsHere(to.tid, to.process, sig) {
		g.comeHome(c, row.Name)
		return
	}
	g.localSignal(c, to, sig)
}

// localSignal lets the guest's kernel send a signal within the process. A thread in a forwarded
// call would not notice the signal. So the receiver's call is cancelled once the signal is pending.
func (g *Guest) localSignal(c *call, to target, sig int) {
	var tids []id.HomePID
	if to.process { // the kernel chooses the thread, and does not say which
		tids = g.threads.tids()
	} else {
		tids = []id.HomePID{to.tid}
	}
	if sig > 0 && sig <= abi.NSig {
		for _, tid := range tids {
			s := g.threads.of(tid).sentTo
			g.threads.of(tid).sentTo = sentTo{s.signals | abi.SigBit(sig), time.Now()}
		}
	}
	g.proceed(c.id)
	for _, tid := range tids {
		if t := g.calls[tid]; t != nil && t.answer == nil && t.seq != 0 && sig != 0 {
			g.watchForSignal(t, abi.SigBit(sig))
		}
	}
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

// watchForRecentSignal is watchForSignal for a call that has just been sent home.
func (g *Guest) watchForRecentSignal(c *call) {
	s := g.threads.of(c.tid).sentTo
	switch {
	case s.signals == 0:
	case time.Since(s.at) > recentSignal:
		g.threads.of(c.tid).sentTo = sentTo{}
	default:
		g.watchForSignal(c, s.signals)
	}
}

// watchForSignal cancels the forwarded call t when its thread gets a signal in the mask signals.
// The caller holds mu.
func (g *Guest) watchForSignal(t *call, signals uint64) {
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
	if since = time.Since(t.sentAt); g.calls[t.tid] != t || t.answer != nil || g.leaving || g.stopped() {
		t.sent = 0
		return since, true
	}
	st := g.signalState(t.host)
	pending := t.hasSignal(st)
	if pending {
		g.threads.of(t.tid).sentTo = sentTo{}
		g.cancel(t)
	}
	if pending || t.sent&(^st.blocked|t.awaits) == 0 {
		t.sent = 0
		return since, true
	}
	return since, false
}

// clock answers a call that reads the real-time clock. It returns home's time to the guest. The
// caller holds mu.
func (g *Guest) clock(c *call, args [6]uint64) {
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
	switch c.nr {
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
	g.reply(c, ret)
}

// taiOffset returns TAI minus UTC in seconds, according to this host's kernel.
func taiOffset() int64 { return (kern.Now(11) - kern.Now(kern.ClockRealtime) + 5e8) / 1e9 }
