package guest

import (
	"errors"
	"log/slog"
	"os"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/files"
	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/tracer"
	"mosix/internal/wire"
)

// This file is the only entry and exit of a guest's system calls. A call enters by enter, and its
// result from home by Result. Other files only return the call's next step, and takeLocked takes it.

// BeforeEarlyAnswer is the fault point at which the journal has a call whose thread has no answer.
var BeforeEarlyAnswer = fault.Register("file-before-answer")

// LosesCall is the fault point at which an error drops a notification that the kernel has delivered.
var LosesCall = fault.Register("guest-loses-call")

// enter handles one seccomp notification.
func (g *Guest) enter(n kern.Notif) {
	if LosesCall.Hit() != nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.enterLocked(n)
}

func (g *Guest) enterLocked(n kern.Notif) {
	t := g.threads.onHost(int(n.PID))
	switch {
	case t.isInjected(&n):
		t.cloning = nil
		respond(g.listener, g.log, n.ID, 0, true)
	case t.tid == 0:
		refuseStranger(g.listener, g.log, n)
	default:
		g.noteTakenLocked(t.tid, &n)
		c := &call{tid: t.tid, host: t.host, notif: n, nr: uint32(n.Nr), started: time.Now()}
		if !t.stand.isCall(&n) {
			t.stand = stand{}
		}
		c.copy = t.stand.copy
		g.takeLocked(c, g.decideLocked(c, t))
		g.Copies.enteredLocked(t)
	}
}

// decideLocked returns the first step of the call c of thread t.
func (g *Guest) decideLocked(c *call, t *thread) step {
	was, args := t.waited, c.notif.Args
	if t.waited = (waitedCall{}); c.nr != abi.SysRestartSyscall {
		t.shortSleep = [6]uint64{}
	}
	switch {
	case c.notif.Arch != homeproxy.ArchAMD64: // a 32-bit call: its number belongs to another table
		return comeHome("int 0x80")
	case g.isFaultCall(&c.notif):
		return comeHome("a fault that may leave a core file")
	}
	if s, ok := g.Sandbox.forbidden(c); ok {
		return s
	}
	switch {
	case c.nr == abi.SysRestartSyscall && !t.hasBlock():
		return proceed // it continues a futex wait or a short sleep, which run on this host
	case c.nr == abi.SysRestartSyscall:
		c.continues(t)
	case t.hasBlock(): // a signal handler has ended the call that restart_syscall would have continued
		g.endBlockLocked(c.tid)
	}
	if was.nr == c.nr {
		c.waitCode = was.ret
	}
	t.until = 0 // c has the deadline now
	if g.touches.call.of(c.tid) || t.needs && g.Copies.delaysLocked(c) {
		return park
	}
	plain := !t.continues() && !g.interruptedLocked(c.host) && !g.halted && g.signals.empty()
	switch do, ret := g.table.Call(files.Call{TID: c.tid, ID: c.notif.ID, Nr: c.nr, Args: args, Plain: plain, Now: now()}); do {
	case files.Answer:
		_ = BeforeEarlyAnswer.Hit() // tests inject only crashes here
		return answer(ret)
	case files.Wait:
		return park
	}
	if s, ok := g.unmapLocked(c); ok {
		return s
	}
	row := homeproxy.Lookup(c.nr)
	if s, ok := g.anchoredLocked(c, row, args); ok {
		return s
	}
	return g.classifyLocked(c, row, args)
}

// classifyLocked returns the step that the class of a call in the table of homeproxy demands.
func (g *Guest) classifyLocked(c *call, row *homeproxy.Row, args [6]uint64) step {
	switch class := row.Classify(args); {
	case class == homeproxy.Guest && (g.blocksSIGILL(&c.notif) || unknownRseq(&c.notif)):
		return comeHome(row.Name)
	case class == homeproxy.Guest:
		return proceed
	case g.signals.ends():
		return comeHome(row.Name)
	case class == homeproxy.Refuse:
		return answer(-int64(row.Errno))
	case class == homeproxy.Both:
		return g.bothLocked(c, row, args)
	case class == homeproxy.ComeHome:
		return g.copyRelativeLocked(c, row)
	case g.isShortSleep(c, args):
		g.threads.of(c.tid).shortSleep = args
		return proceed
	case row.Pending:
		return g.pendingSignalsLocked(c, row, args)
	}
	return g.forwardLocked(c, row, args)
}

// Result handles home's result for call seq of thread tid.
func (g *Guest) Result(tid id.HomePID, seq id.Seq, res homeproxy.Result) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.receiveLocked(tid, seq, res)
}

func (g *Guest) receiveLocked(tid id.HomePID, seq id.Seq, res homeproxy.Result) {
	switch c := g.calls[tid]; {
	case g.stopped(): // the region may be unmapped; the next agent repeats the call
	case c != nil && c.seq == seq && c.lasts.spared:
		c.lasts.result = &res
	case g.table.Confirm(tid, seq, res, now()):
		if res.Homeward {
			g.goHomeLocked(mappedFileWritten)
		}
		g.wakeLocked()
	case g.touches.call.of(tid) && g.touches.call.seq == seq:
		g.table.Forget()
		g.touches.call.end(res)
		g.touches.call = nil
		g.wakeLocked()
	case c != nil && c.seq == seq && c.atHome():
		c.seq = 0
		g.table.Result(c.ticket, c.req, res, now())
		if g.traffic.count(res.Out); res.Took > 0 {
			g.traffic.Waited += max(0, time.Since(c.started)-res.Took)
		}
		if g.OnCall != nil && !res.AtHome {
			g.OnCall(homeproxy.Lookup(c.nr).Name, time.Since(c.started))
		}
		g.takeLocked(c, g.resultLocked(c, res))
	}
}

const mappedFileWritten = "another process has written a file that it has mapped"

// takeLocked takes the next step of the call c.
func (g *Guest) takeLocked(c *call, s step) {
	g.calls[c.tid], c.answer, c.parked = c, nil, false
	switch s.kind {
	case stepAnswer:
		g.finishLocked(c, s.ret)
		g.table.Push()
	case stepProceed:
		delete(g.calls, c.tid)
		g.threads.of(c.tid).moveOn()
		respond(g.listener, g.log, c.notif.ID, 0, true)
	case stepForward:
		g.dispatchLocked(c, s.req)
	case stepComeHome:
		if g.OnComeHome != nil {
			g.OnComeHome(s.why)
		}
		g.keepLocked(c, g.outcomeLocked(c, -abi.ERestartNoInt))
		g.goHomeLocked(s.why)
	case stepPark, stepHold:
		t := g.threads.of(c.tid) // the call continues an earlier attempt when it begins again
		if t.until, c.parked = c.until, s.kind == stepPark; c.parked {
			t.waited = waitedCall{c.nr, c.waitCode}
		}
		if g.keepLocked(c, -abi.ERestartNoInt) && s.work != nil {
			g.startLocked(s.work)
		}
	case stepWork:
		g.startLocked(s.work)
	}
}

// dispatchLocked sends a call home, with the next serial number of its thread unless it has one.
func (g *Guest) dispatchLocked(c *call, req homeproxy.Request) {
	if c.seq == 0 {
		c.seq = g.threads.of(c.tid).nextSeq()
	}
	req.Copy = c.copy
	c.ticket = g.table.Sent(c.tid, &req, now())
	c.req, c.cancels, c.started = req, false, time.Now()
	if c.nr != abi.SysClockGettime { // clock_gettime only reads the CPU time
		g.used.calls++
	}
	g.traffic.Calls++
	g.traffic.count(req.In)
	g.noteLocked(c)
	g.link.Call(c.tid, c.seq, req, c.restart)
	g.watchForRecentSignalLocked(c)
}

// sendOwnLocked sends calls home for which no thread waits: owed calls, a touch, or the exit of a
// thread. They use the serial numbers from seq to seq+len(req.Then).
func (g *Guest) sendOwnLocked(tid id.HomePID, seq id.Seq, req homeproxy.Request) {
	if t, last := g.threads.of(tid), seq+id.Seq(len(req.Then)); t.tid != 0 && t.seq < last {
		t.seq = last
		g.Den.noteSerial(tid, last)
		g.used.calls++
		g.traffic.Calls++
		for _, r := range append([]homeproxy.Request{req}, req.Then...) {
			g.traffic.count(r.In)
		}
	}
	g.link.Call(tid, seq, req, false)
}

// Resend repeats every call in flight, after a new connection or a restart of home's agent. If home
// has already made a call, home returns the stored result.
func (g *Guest) Resend() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ended {
		return
	}
	g.table.Connect(g.link.Version() >= wire.SinceOwed)
	g.table.Resend()
	if a := g.touches.call; a != nil {
		g.sendOwnLocked(a.tid, a.seq, a.req)
	}
	for _, c := range g.calls {
		if c.atHome() {
			g.link.Call(c.tid, c.seq, c.req, c.restart)
			if c.cancels { // the first Cancel may be lost
				g.cancelLocked(c)
			}
		}
	}
	for tid, exit := range g.threads.exits {
		g.sendOwnLocked(tid, exit.seq, exit.request())
	}
	g.kickAllLocked() // the threads that must queue waiting signals may be in calls at home
}

// cancelLocked makes home end a call now. The result shows how much of the call was done.
func (g *Guest) cancelLocked(c *call) {
	c.cancels = true
	g.link.Cancel(c.tid, c.seq)
}

// keepLocked leaves c unanswered until its thread is interrupted. The thread then gets the restart
// code ret. keepLocked returns false if that has happened at once.
func (g *Guest) keepLocked(c *call, ret int64) bool {
	if c.answer = &ret; g.awaitsAnswerLocked(c.host) {
		g.releaseLocked(c)
		return false
	}
	return true
}

// wakeLocked decides the parked calls again.
func (g *Guest) wakeLocked() {
	var parked []*call
	for _, c := range g.calls {
		if c.parked && !c.uncopied && !g.interruptedLocked(c.host) && !g.stopped() {
			parked = append(parked, c)
		}
	}
	for _, c := range parked {
		if g.calls[c.tid] != c { // an earlier call has woken it
			continue
		}
		g.traffic.Waited += time.Since(c.started)
		delete(g.calls, c.tid)
		g.enterLocked(c.notif)
	}
	if len(parked) > 0 {
		g.kickAllLocked() // signals may have arrived while the calls waited
	}
}

// finishLocked answers c with ret. If ret is a restart code, or signals wait, the thread is stopped
// first. While the guest is about to go home, the answer is kept until the thread is interrupted.
func (g *Guest) finishLocked(c *call, ret int64) {
	ret = g.outcomeLocked(c, ret)
	t := g.threads.of(c.tid)
	t.restartBlock, t.readsOn = 0, false
	if ret == -abi.ERestartBlock {
		t.restartBlock, t.readsOn = c.nr, c.nr == abi.SysRead
		g.Den.noteBlock(c.tid, c.nr)
	}
	switch c.answer = &ret; {
	case g.awaitsAnswerLocked(c.host):
		g.releaseLocked(c)
	case c.homeward != "":
		g.goHomeLocked(c.homeward)
	case g.holding, g.signals.ends():
	case abi.IsRestart(ret), !g.signals.empty():
		g.startLocked(func() { g.atStop(c, func(t *tracer.Thread) error { return g.suspend(c, t, ret) }) })
	default:
		g.releaseLocked(c)
	}
}

// releaseLocked lets the thread of c leave its call, so that it can stop: it gives the kept answer,
// or cancels the call at home. c may be nil.
func (g *Guest) releaseLocked(c *call) {
	switch {
	case c == nil, c.lasts.spared:
	case c.answer != nil:
		ret := *c.answer
		delete(g.calls, c.tid)
		if g.knowsTooMuch = g.knowsTooMuch || c.homeward != ""; !abi.IsRestart(ret) {
			g.threads.of(c.tid).moveOn()
			g.Copies.overtaken = g.Copies.overtaken || g.leaving && !g.signals.empty()
		}
		// Futex is excluded: the next futex call may be a FUTEX_WAKE, which never returns EINTR.
		if isWaitCode(ret) && c.nr != abi.SysFutex {
			g.threads.of(c.tid).waited = waitedCall{c.nr, ret}
		}
		respond(g.listener, g.log, c.notif.ID, ret, false)
		if c.continued && !abi.IsRestart(ret) { // a later restart_syscall may continue a futex call
			g.endBlockLocked(c.tid)
		}
	case c.seq != 0:
		g.cancelLocked(c)
	}
}

// recoverLocked takes over the owed calls of an earlier agent. If that agent has died between its
// journal and its answer, the thread gets the answer now.
func (g *Guest) recoverLocked() error {
	notif, ret, ok := g.table.Recover(g.threads.has)
	if !ok {
		return errors.New("the journal of its writes is damaged")
	}
	if notif != 0 && g.waitsStill(notif) {
		respond(g.listener, g.log, notif, ret, false)
	}
	return nil
}

// refuseStranger answers the call of a thread that belongs to no guest.
func refuseStranger(listener *os.File, log *slog.Logger, n kern.Notif) {
	log.Error("refusing a system call of an unknown thread", "thread", n.PID, "call", n.Nr)
	respond(listener, log, n.ID, -int64(kern.ENOSYS), false)
}

// respond answers a notification with ret or, if here is true, lets the host's kernel make the call.
func respond(listener *os.File, log *slog.Logger, notif uint64, ret int64, here bool) {
	if err := kern.NotifSend(listener, notif, ret, here); err != nil && !errors.Is(err, kern.ENOENT) {
		log.Warn("cannot answer a guest's call", "err", err)
	}
}
