package guest

import (
	"errors"
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/tracer"
)

// This file handles a guest's system call from its seccomp notification to its answer.

type call struct {
	tid     id.HomePID
	host    int
	id      uint64 // ID of the seccomp notification
	nr      uint32
	seq     id.Seq
	c       *homeproxy.Call
	req     homeproxy.Request
	restart bool // home continues the call by restart_syscall
	// continued says that the thread is in restart_syscall, and nr is the call that it continues.
	continued bool
	// until is the call's deadline, in ns of home's CLOCK_MONOTONIC. It is 0 if the call has no
	// timeout, or if home's kernel keeps track of it.
	until    int64
	expired  bool // this agent has cancelled the call at its deadline
	mask     uint64
	masked   bool
	started  time.Time
	args     [6]uint64 // arguments of an mmap, or of a copy between processes
	filling  *filling
	answer   *int64 // the answer, kept until the thread is interrupted
	own      uint64 // the signal mask that a call such as ppoll has as an argument
	hasOwn   bool
	awaits   uint64    // the signals for which rt_sigtimedwait waits
	sent     uint64    // signals that other threads have just sent to this one (see watchForSignal)
	sentAt   time.Time // when the latest of those signals was sent
	wish     *homeproxy.Clone
	homeward string // why the process goes home before the thread gets the result
	retired  bool   // exit of the leading thread; answered only to let the thread stop
	inVfork  bool   // the call is a vfork that waits for its child
	exec     bool
	tries    int       // how often home could not execute the program
	age      uint64    // change counter of Guest.devices when the call was sent
	view     uint64    // change counter names.age when the call was sent
	files    uint64    // change counter openFiles.age when the call was sent
	outlets  uint64    // change counter late.age when the call was sent
	table    uint64    // the result of FreeDescriptor.Sent
	moves    *position // the file position that the call moves
	reads    *channel  // the channel from which the call reads at home
	cancels  bool      // a Cancel frame was sent for the call
	// waitCode is the restart code of the previous attempt, if the thread had begun to wait in that
	// attempt. Otherwise it is 0.
	waitCode int64
}

// waitedCall is a call that this agent answered with a restart code after the thread had begun to
// wait in it. A signal that comes before the thread repeats the call must have the same effect as a
// signal during the wait.
type waitedCall struct {
	nr  uint32
	ret int64 // -ERESTARTSYS, -ERESTARTNOHAND or -ERESTART_RESTARTBLOCK
}

func isWaitCode(ret int64) bool { return abi.IsRestart(ret) && ret != -abi.ERestartNoInt }

func (g *Guest) send(id uint64, ret int64) {
	if err := kern.NotifSend(g.listener, id, ret, false); err != nil && !errors.Is(err, kern.ENOENT) {
		g.log.Warn("cannot answer a guest's call", "process", g.Process, "err", err)
	}
}

// reply answers the call c. The caller holds mu.
func (g *Guest) reply(c *call, ret int64) {
	// Futex is excluded: the next futex call may be a FUTEX_WAKE, which never returns EINTR.
	if isWaitCode(ret) && c.nr != abi.SysFutex {
		g.threads.onHost(c.host).waited = waitedCall{c.nr, ret}
	}
	g.send(c.id, ret)
	if c.continued && !abi.IsRestart(ret) { // a later restart_syscall may continue a futex call
		g.endBlockLocked(c.tid)
	}
}

// restartUnnotified corrects the result of calls that were interrupted before this agent received
// their notifications. The kernel sets ERESTARTSYS, which becomes EINTR if a handler without
// SA_RESTART runs. With ERESTARTNOINTR the held threads repeat the call in any case. If the thread
// had begun to wait in an earlier attempt, the call keeps the restart code of that attempt.
func (g *Guest) restartUnnotified(ts ...*tracer.Thread) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, t := range ts {
		r := &t.Regs
		local := homeproxy.Lookup(uint32(r.OrigRAX)).Class == homeproxy.Guest &&
			// The filter may notify these two calls: see blocksSIGILL and unknownRseq.
			r.OrigRAX != abi.SysRtSigprocmask && r.OrigRAX != abi.SysRseq
		// With anchored memory the filter may notify any call. Only a futex wait can also get
		// ERESTARTSYS from the call itself.
		if local && g.anchors.faults != nil {
			local = homeproxy.WaitsAtFutex(uint32(r.OrigRAX), r.Args())
		}
		if r.OrigRAX == abi.NoCall || int64(r.RAX) != -abi.ERestartSys || local {
			continue
		}
		ret := int64(-abi.ERestartNoInt)
		if was := g.threads.onHost(t.TID).waited; was.ret != 0 && (uint64(was.nr) == r.OrigRAX || r.OrigRAX == abi.SysRestartSyscall) {
			ret = was.ret
		}
		r.RAX = uint64(ret)
	}
}

func (g *Guest) proceed(id uint64) {
	if err := kern.NotifSend(g.listener, id, 0, true); err != nil && !errors.Is(err, kern.ENOENT) {
		g.log.Warn("cannot let the host's kernel execute a guest's call", "process", g.Process, "err", err)
	}
}

// handle is decide for a caller that does not hold mu.
func (g *Guest) handle(n kern.Notif) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.decide(n)
}

// decide answers one notification, or starts the work that produces the answer. The caller holds
// mu.
func (g *Guest) decide(n kern.Notif) {
	g.closeWindow()
	native := n.Arch == homeproxy.ArchAMD64
	t := g.threads.onHost(int(n.PID))
	if t.cloning != nil && native && n.Nr == abi.SysClone && [5]uint64(n.Args[:5]) == *t.cloning {
		t.cloning = nil
		g.proceed(n.ID)
		return
	}
	if t.injecting && native && (injected(n.Nr) || asksOwnAddress(&n)) {
		// This agent has injected the call.
		g.proceed(n.ID)
		return
	}
	if t.tid == 0 {
		g.log.Error("refusing a system call of an unknown thread", "process", g.Process, "thread", n.PID)
		g.send(n.ID, -int64(kern.ENOSYS))
		return
	}
	if !native || !g.writesBehind(t.tid, &n) {
		g.decideNow(t.tid, n)
	}
}

// decideNow is decide for a call that need not wait for earlier writes. The caller holds mu.
func (g *Guest) decideNow(tid id.HomePID, n kern.Notif) {
	t := g.threads.of(tid)
	was := t.waited
	t.waited = waitedCall{}
	g.noteTaken(tid, &n)
	c := &call{tid: tid, host: int(n.PID), id: n.ID, nr: uint32(n.Nr), started: time.Now()}
	if n.Arch != homeproxy.ArchAMD64 { // a 32-bit call: its number belongs to another table
		g.comeHome(c, "int 0x80")
		return
	}
	if g.isFaultCall(&n) {
		g.comeHome(c, "a fault that may leave a core file")
		return
	}
	if n.Nr == abi.SysRestartSyscall {
		nr, until := t.restartBlock, t.until
		if !t.hasBlock() {
			// A futex is the only call on this host that restart_syscall continues.
			g.proceed(n.ID)
			return
		}
		// Home's kernel has no restart block for the calls of abi.TimeoutOf. After a restart of this
		// agent their deadline is unknown, and their timeout starts again.
		c.nr, c.until, c.continued = nr, until, true
		t.readsOn = nr == abi.SysRead // the call may have to wait, and begin again
		c.restart = until == 0 && abi.TimeoutOf(uint64(nr)) == abi.TimeoutNone
	} else if t.hasBlock() {
		// A signal handler has ended the call that restart_syscall would have continued.
		g.endBlockLocked(tid)
	}
	if was.nr == c.nr {
		c.waitCode = was.ret
	}
	t.until = 0 // c has the deadline now
	t.shortSleep = [2]uint64{}
	row := homeproxy.Lookup(c.nr)
	if g.namesAnchorLocked(c, row, n.Args) {
		return
	}
	class := row.Classify(n.Args)
	if class != homeproxy.Guest && g.isEnding() {
		class = homeproxy.ComeHome
	}
	if class != homeproxy.Guest && (g.needsDescriptorsLocked(c, &n) || g.needsPositions(c, &n)) {
		return
	}
	switch class {
	case homeproxy.Guest:
		if g.blocksSIGILL(&n) || unknownRseq(&n) {
			g.comeHome(c, row.Name)
			return
		}
		g.proceed(n.ID)
	case homeproxy.Refuse:
		g.send(n.ID, -int64(row.Errno))
	case homeproxy.Home:
		switch {
		case g.isShortSleep(c, n.Args):
			t.shortSleep = [2]uint64(n.Args[:2])
			g.proceed(n.ID)
		case row.Pending && g.servePendingSignals(c, n.Args), g.device(c, n.Args), g.failsLate(c, n.Args), g.answersName(c, n.Args), g.usesPosition(c, &n), g.answersFile(c, &n):
		case g.closesHereLocked(c, n.Args), g.waitsForPartnerLocked(c, &n):
		default:
			g.forward(c, homeproxy.Lookup(c.nr), n.Args)
		}
	case homeproxy.Both:
		g.both(c, row, n.Args)
	default:
		if !g.copiesRelativeLocked(c, n.Args) {
			g.comeHome(c, row.Name)
		}
	}
}

// injected reports whether this agent injects calls with the number nr into running guests.
func injected(nr int32) bool {
	switch nr {
	case abi.SysUserfaultfd, abi.SysClose, abi.SysRtSigaction, abi.SysRtSigqueueinfo, abi.SysRtTgsigqueue, abi.SysRtSigtimedwait:
		return true
	}
	return false
}

// forward reads the inputs of a call and sends it home. The caller holds mu.
func (g *Guest) forward(c *call, row *homeproxy.Row, args [6]uint64) {
	if g.repeatsAfterStopLocked(c) {
		return
	}
	c.c = homeproxy.NewCall(c.nr, args)
	c.c.PID = int(g.Process.PID)
	if row.NeedsMask(args) {
		st := g.signalState(c.host)
		c.mask, c.masked = st.blocked, true
		if st.pending&^st.blocked&^st.ignored != 0 {
			// The handler must run first: a forwarded call would not be interrupted by this signal.
			g.calls[c.tid] = c
			g.finish(c, -abi.ERestartNoInt)
			return
		}
	}
	g.goOn(c)
	g.gather(c)
}

// gather reads the inputs of the call c from guest memory and sends it home. The caller holds mu.
func (g *Guest) gather(c *call) {
	memory := anchorCheck{Guest: g}
	req, errno, class := c.c.Gather(&memory)
	switch {
	case class == homeproxy.ComeHome, memory.met, c.c.Writes(g.meetsAnchor):
		g.comeHome(c, homeproxy.Lookup(c.nr).Name)
		return
	case errno != 0:
		g.reply(c, -int64(errno))
		return
	}
	if c.ownMask(&req); c.hasOwn && c.ownMaskAdmits(g.signalState(c.host)) {
		g.calls[c.tid] = c
		g.finish(c, -abi.ERestartNoHnd)
		return
	}
	req.Mask = c.mask
	g.applyTimeout(c, &req)
	c.age, req.Device = g.devices.Asks(c.nr, c.c.Args)
	g.asksRoom(c, &req)
	g.askFile(c, &req)
	g.dispatch(c, req)
}

// dispatch sends a call home with the next serial number of its thread. The caller holds mu.
func (g *Guest) dispatch(c *call, req homeproxy.Request) {
	c.seq, c.req, c.cancels, c.started = g.threads.of(c.tid).nextSeq(), req, false, time.Now()
	if c.moves != nil {
		c.moves.busy = c
	}
	g.behind.sendsHome(c)
	g.names.movesView(c.nr)
	g.movesDescriptorsLocked(c)
	c.view, c.files, c.outlets, c.table = g.names.age, g.names.open.age, g.late.age, g.local.free.Sent(req)
	if c.nr != abi.SysClockGettime { // clock_gettime only reads the CPU time
		g.used.calls++
	}
	g.calls[c.tid] = c
	g.traffic.Calls++
	g.countBytes(req.In)
	g.note(c)
	g.link.Call(c.tid, c.seq, req, c.restart)
	g.watchForRecentSignal(c)
}

// movesDescriptorsLocked is called when c is sent home, and when its result comes. It forgets what
// is known of the descriptors that c may change.
func (g *Guest) movesDescriptorsLocked(c *call) {
	if homeproxy.Replaces(c.nr) {
		g.devices.Forget()
	}
	g.replacesFiles(c)
	g.late.movesOutlets(c)
}

// Resend repeats every call in flight, after a new connection or a restart of home's agent. If home
// has already made a call, home returns the stored result.
func (g *Guest) Resend() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ended {
		return
	}
	g.repeatErrands()
	for _, c := range g.calls {
		if c.seq != 0 && c.answer == nil {
			g.link.Call(c.tid, c.seq, c.req, c.restart)
			if c.cancels { // the first Cancel may be lost
				g.link.Cancel(c.tid, c.seq)
			}
		}
	}
	g.repeatBehind()
	g.repeatLate()
	for tid, exit := range g.threads.exits {
		g.sendExitLocked(tid, exit)
	}
	g.kickAllLocked() // the threads that must queue waiting signals may be in calls at home
}

// cancel makes home end a call now. The result shows how much of the call was done. The caller
// holds mu.
func (g *Guest) cancel(c *call) {
	c.cancels = true
	g.link.Cancel(c.tid, c.seq)
}

// Result handles home's result for a forwarded call.
func (g *Guest) Result(tid id.HomePID, seq id.Seq, res homeproxy.Result) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if res.Ends == nil {
		g.ends.hears(time.Now())
	}
	if g.behind.seq == seq && seq != 0 && g.behind.to.tid == tid {
		g.confirmBehind(res)
		return
	}
	if l := &g.late; l.seq != 0 && seq >= l.seq && seq < l.seq+id.Seq(l.count) && l.caller == tid {
		g.confirmLate(int(seq-l.seq), res)
		return
	}
	if g.endErrand(tid, seq, res) {
		return
	}
	c := g.calls[tid]
	if c == nil || c.seq != seq || c.answer != nil {
		return
	}
	g.learnName(c, res)
	g.movesDescriptorsLocked(c)
	g.learnFile(c, res)
	g.local.free.Answered(c.req, res, c.table, g.changesTableLocked(c))
	g.countBytes(res.Out)
	if g.OnCall != nil && !res.AtHome {
		g.OnCall(homeproxy.Lookup(c.nr).Name, time.Since(c.started))
	}
	switch {
	case res.AtHome:
		g.comeHome(c, homeproxy.Lookup(c.nr).Name)
		return
	case c.wish != nil:
		g.cloneResult(c, res)
		return
	case c.exec:
		g.executed(c, res)
		return
	case c.nr == abi.SysMmap:
		g.mapResult(c, res)
		return
	case homeproxy.CopiesMemory(c.nr):
		g.permitResultLocked(c, res.Ret)
		return
	}
	if res.Homeward {
		c.homeward = "another process has written a file that it has mapped"
	}
	if c.nr == abi.SysFutex {
		g.finish(c, futexResult(c.req.Args, res.Ret))
		return
	}
	if c.c == nil { // class Both: home has made the call, now the guest's kernel makes it
		if abi.IsRestart(res.Ret) { // home has not made the call
			g.finish(c, res.Ret)
			return
		}
		g.forget(c)
		if res.Ret < 0 {
			g.reply(c, res.Ret)
		} else {
			g.proceed(c.id)
		}
		return
	}
	if c.req.Device {
		g.devices.Learn(c.nr, c.c.Args, c.age, res.Ret, res.Device, g.replacing())
	}
	if res.Ret == 0 {
		g.timerStopsLocked(c)
	}
	g.learnRoom(c, res)
	g.learnOutlet(c, res)
	g.amend(c, &res)
	if c.until == 0 && res.Left > 0 {
		c.until = g.homeMono() + int64(res.Left)
	}
	if abi.IsRestart(res.Ret) && c.c.Total() > 0 && res.Regular {
		// The kernel never cuts a transfer of a regular file short, so a stop by this agent must
		// not cut it short either.
		c.restart = false
		g.dispatch(c, c.req)
		return
	}
	if c.nr == abi.SysRtSigpending && res.Ret == 0 {
		g.addPending(c, &res)
	}
	g.showMemory(c, &res)
	if abi.IsRestart(res.Ret) && c.c.Total() > 0 && g.undisturbed(c) {
		c.restart = false
		g.dispatch(c, c.req)
		return
	}
	ret, again := c.c.Scatter(res, g)
	if again || c.cancels && g.undisturbed(c) && c.c.Short(res) {
		// Send the next piece, or the rest of a transfer that this agent's Cancel has cut short.
		req, errno, class := c.c.Gather(g)
		if errno == 0 && (class == homeproxy.Home || class == homeproxy.Both) {
			req.Mask = c.mask
			c.restart = false
			g.dispatch(c, req)
			return
		}
	}
	ret = g.lateFailure(c, ret)
	g.movePosition(c, ret)
	g.learnPosition(c, res)
	g.finish(c, ret)
}

// finish answers the call c with ret. If ret is a restart code, or signals wait, the thread is
// stopped first. While Guest.holding is set, the answer is kept in c.answer. The caller holds mu.
func (g *Guest) finish(c *call, ret int64) {
	ret = g.outcome(c, ret)
	t := g.threads.of(c.tid)
	t.restartBlock, t.readsOn = 0, false
	if ret == -abi.ERestartBlock {
		t.restartBlock, t.readsOn = c.nr, c.nr == abi.SysRead
		g.noteBlock(c.tid, c.nr)
	}
	if g.holding || (g.isEnding() || c.homeward != "") && !g.interruptedLocked(c.host) {
		// The thread gets the answer when it is interrupted.
		c.answer = &ret
		if c.homeward != "" {
			g.goHome(c.homeward)
		}
		return
	}
	if g.interruptedLocked(c.host) {
		g.forget(c)
		g.reply(c, ret)
		return
	}
	if abi.IsRestart(ret) || !g.signals.empty() {
		c.answer = &ret
		g.startLocked(func() { g.answerStopped(c, ret) })
		return
	}
	g.forget(c)
	g.reply(c, ret)
}

func (g *Guest) forget(c *call) {
	if g.calls[c.tid] == c {
		delete(g.calls, c.tid)
	}
	if c.reads != nil {
		c.reads.readsAtHome.Store(false)
	}
	if c.moves != nil && c.moves.busy == c {
		c.moves.busy = nil
		g.startLocked(g.endWaits) // runs after the thread has got its answer
	}
}

// interruptedLocked reports whether a thread is being stopped. Such a thread must not begin a call
// at home.
func (g *Guest) interruptedLocked(host int) bool { return g.leaving || g.threads.onHost(host).stopping }

// repeatsAfterStopLocked answers c with a restart code if its thread has just been interrupted, and
// reports whether it did. The thread repeats the call after the stop.
func (g *Guest) repeatsAfterStopLocked(c *call) bool {
	if !g.interruptedLocked(c.host) {
		return false
	}
	g.calls[c.tid] = c
	g.finish(c, -abi.ERestartNoInt)
	return true
}

// awaitsAnswerLocked reports whether a thread was sent PTRACE_INTERRUPT. Such a thread stops only
// when its call is answered.
func (g *Guest) awaitsAnswerLocked(host int) bool {
	return g.leaving && !g.holding || g.threads.onHost(host).stopping
}
