package hostend

import (
	"cmp"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/wire"
)

// Notice is a seccomp notification.
type Notice struct {
	TID    id.HomePID
	ID, IP uint64
	Nr     uint32
	Args   [6]uint64
}

// Call is a system call of a guest, from its notification to its answer.
type Call struct {
	Notice           // in restart_syscall, Nr is the call that it continues
	Seq       id.Seq // of its request, until home has answered
	Request   homeproxy.Request
	Data      *homeproxy.Call // its inputs and outputs, after Gather
	Restart   bool            // home continues it by restart_syscall
	Awaits    uint64          // the signals for which rt_sigtimedwait waits
	OwnMask   *uint64         // the signal mask that a call such as ppoll has as an argument
	Homeward  string          // why the process goes home before the thread gets its answer
	WrongUID  bool            // the host's kernel would give the signal that it sends a wrong si_uid
	continued bool            // the thread is in restart_syscall

	thread    *thread
	answer    int64  // what the thread gets when it leaves the call
	stops     bool   // it needs a stop for that
	proceeds  bool   // the host's kernel makes it, in place of an answer
	cancelled bool   // Cancel was sent for the request
	adopted   bool   // an earlier agent may have sent that
	whole     bool   // it is a transfer of a regular file, which the kernel never cuts short
	watched   bool   // see watch
	sends     bool   // see queueOwn
	copy      uint64 // see homeproxy.Request.Copy
	lasts

	// until is its deadline. It is 0 if there is none, or if home's kernel keeps track of it.
	until   int64
	expired bool // it was cancelled at that deadline
	// waitCode is the restart code of the previous attempt, if the thread had begun to wait then.
	waitCode int64
}

// Waits reports whether the thread still waits for the answer to c.
func (c *Call) Waits() bool { return c.thread.call == c }

// Step is what happens next to a call.
type Step struct {
	state State
	ret   int64
	stops bool
	req   homeproxy.Request
	work  func()
	Why   string // of ComeHome
}

// Steps without arguments. After all but Proceed, a thread that is stopped repeats its call.
var (
	Proceed = Step{state: Computing}             // the guest's own kernel makes the call
	Repeat  = Answer(-abi.ERestartNoInt)         // stops the thread
	Stop    = Step{state: Answered, stops: true} // the same, but Process.Stop may end the call
	Park    = Step{state: Parked}                // the call is decided again at Wake
	Retire  = Step{state: Retired}               // the call never returns, but the thread can queue signals
)

// Answer ends the call with the result ret.
func Answer(ret int64) Step { return Step{state: Answered, ret: ret} }

// Forward sends req home.
func Forward(req homeproxy.Request) Step { return Step{state: AtHome, req: req} }

// ComeHome moves the process home, where the thread repeats the call. why is for the log.
func ComeHome(why string) Step { return Step{state: Kept, stops: true, Why: why} }

// Keep lets the call wait, and starts work, which may be nil. A stop can end the call before work calls Take.
func Keep(work func()) Step { return Step{state: Kept, work: work} }

// Busy starts work, which must soon call Take. The thread cannot stop until then.
func Busy(work func()) Step { return Step{state: Working, work: work} }

// Enter handles a notification.
func (m *Machine) Enter(n Notice) {
	if m.resigned {
		return
	}
	t, ok := m.byTID[n.TID]
	if !ok { // home could not make its call
		const enosys = 38
		m.process.Respond(&Call{Notice: n}, -enosys, false)
		return
	}
	m.begin(t, n, m.process.Refusal(n.TID))
	m.attend()
}

func (m *Machine) begin(t *thread, n Notice, refusal *Step) {
	if m.events.Note("call", n.TID, 0, int64(n.Nr)); !t.stand.isCall(n) {
		t.stand = stand{}
	}
	if abi.WaitsAtSysV(uint64(n.Nr)) && n.Args != t.waited.Args { // a handler has ended the wait, and this is another call
		t.waited = waited{}
	}
	c := &Call{Notice: n, thread: t, copy: t.stand.copy, waitCode: t.waited.codeFor(n.Nr)}
	if t.waited = (waited{}); n.Nr != abi.SysRestartSyscall {
		m.setNap(t, 0)
	}
	if refusal != nil {
		m.take(c, *refusal)
	} else {
		m.take(c, m.decide(c))
	}
	if t.needs && !t.begins() {
		t.needs = false
		m.wake() // a tgkill may have waited for this
	}
}

// decide returns the first step of c.
func (m *Machine) decide(c *Call) Step {
	t := c.thread
	switch {
	case c.Nr == abi.SysRestartSyscall && !t.blocked:
		return Proceed // it continues a futex wait or a short sleep, which run on this host
	case c.Nr == abi.SysRestartSyscall:
		// Home's kernel has no restart block for the calls of abi.TimeoutOf. After a restart of this agent
		// their deadline is unknown, and their timeout starts again.
		c.Nr, c.until, c.continued = t.block, t.until, true
		c.Restart = c.until == 0 && abi.TimeoutOf(uint64(c.Nr)) == abi.TimeoutNone
	default: // a handler may have ended the call that restart_syscall would have continued
		m.EndBlock(t.tid)
	}
	if t.until = 0; t.partial.isOf(c) && t.partial.homeward != "" { // the last move has failed
		return ComeHome(t.partial.homeward)
	} else if t.needs && c.copy > m.complete {
		return Step{state: Uncopied}
	} else if t.needs && m.IsFreezing() { // signals go on waiting for it
		return Park
	} else if m.halted { // the thread must stop first
		return Repeat
	}
	s := m.process.Decide(c, !t.blocked && !t.partial.isSet() && m.isCalm(c))
	if s.state == AtHome && m.IsInterrupted(c) {
		return Repeat
	}
	return s
}

// IsInterrupted reports whether the thread of c is being stopped. It must not begin a call at home then.
func (m *Machine) IsInterrupted(c *Call) bool {
	return m.IsFreezing() || c.thread.stop != unstopped
}

func (m *Machine) isCalm(c *Call) bool { return !m.IsInterrupted(c) && !m.halted && m.isEmpty() }

// Take takes the next step of c, unless a stop has ended that call.
func (m *Machine) Take(c *Call, s Step) {
	if c.Waits() {
		m.take(c, s)
		m.attend()
	}
}

func (m *Machine) take(c *Call, s Step) {
	t := c.thread
	if s.state == AtHome && m.process.IsKilled() { // the request may lack inputs, and a takeover would use its result
		s = Keep(nil)
	}
	switch t.call = c; {
	case s.state == Computing && m.wouldOvertake(t):
		c.proceeds = true
		s.state = Answered
	case s.state == Computing:
		m.proceed(c)
		return
	case s.state == AtHome:
		m.send(c, s.req)
	case s.state == Kept && s.stops:
		c.keepPartial()
		c.answer = m.outcome(c, -abi.ERestartNoInt)
		m.GoHome(s.Why)
	case s.state == Answered && !s.stops:
		if c.answer = m.outcome(c, s.ret); c.Homeward != "" {
			s.state = Kept
			m.GoHome(c.Homeward)
		}
	case s.state != Working: // the call continues its earlier attempt when it begins again
		c.answer, c.stops, t.until, t.waited = cmp.Or(c.waitCode, -abi.ERestartNoInt), s.stops, c.until, waited{c.Notice, c.waitCode}
	}
	m.enter(t, s.state)
	if m.runOn(t); c.Waits() && s.work != nil {
		m.process.Start(s.work)
	}
}

// proceed lets the host's kernel make the call c.
func (m *Machine) proceed(c *Call) {
	m.enter(c.thread, Computing)
	c.thread.moveOn()
	m.process.Respond(c, 0, true)
}

// send sends a request of c home, with the next serial number of its thread unless it has one.
func (m *Machine) send(c *Call, req homeproxy.Request) {
	if c.Seq == 0 {
		c.thread.seq++
		c.Seq = c.thread.seq
	}
	if req.Copy = c.copy; req.Nr == abi.SysRtSigtimedwait {
		req.Heard = m.heard
	}
	c.Request, c.cancelled, c.lasts, c.thread.cut = req, false, lasts{}, partial{}
	m.process.Sending(c)
	m.events.Note("send", c.TID, c.Seq, int64(c.copy))
	m.home.Call(c.TID, c.Seq, c.Request, c.Restart)
	m.watch(c)
}

// Serial returns the last serial number of a thread, after raising it to at least used. The calls for which
// no thread waits use these numbers too.
func (m *Machine) Serial(tid id.HomePID, used id.Seq) id.Seq {
	t, ok := m.byTID[tid]
	if !ok {
		return used
	}
	t.seq = max(t.seq, used)
	return t.seq
}

// Left returns the call that an earlier agent has sent home for n, or nil if the thread is unknown.
func (m *Machine) Left(n Notice) *Call {
	t, ok := m.byTID[n.TID]
	if !ok {
		return nil
	}
	c := &Call{Notice: n, thread: t, Seq: t.seq, adopted: true}
	if n.Nr == abi.SysRestartSyscall && t.blocked {
		c.Nr, c.continued = t.block, true
	}
	return c
}

// Adopt takes over such a call, whose Request the caller has rebuilt. Resend gets its result.
func (m *Machine) Adopt(c *Call) {
	c.thread.call, c.Awaits, c.OwnMask = c, c.Request.Awaited(), homeproxy.OwnMask(c.Request, c.Args)
	c.cancelled = c.HasSignal(m.process.Signals(c.TID))
	m.enter(c.thread, AtHome)
}

// InFlight yields the calls whose results the machine has not taken.
func (m *Machine) InFlight(yield func(*Call) bool) {
	for _, t := range m.threads {
		if t.call != nil && t.call.Seq != 0 && !yield(t.call) {
			return
		}
	}
}

// Resend repeats the requests on a new connection. Home answers those that it has made from their slots.
func (m *Machine) Resend() {
	for c := range m.InFlight {
		if m.home.Call(c.TID, c.Seq, c.Request, c.Restart); c.cancelled {
			m.home.Cancel(c.TID, c.Seq)
		}
	}
	for _, e := range m.exits {
		m.sendExit(e)
	}
	m.connected = true
	if m.paused { // a new connection forwards signals again
		m.pauseSignals(true)
	}
}

// Disconnected says that the frames on their way are lost.
func (m *Machine) Disconnected() { m.connected, m.pauseAnswers = false, 0 }

// cancel makes home end c now. The result shows how much of the call was done.
func (m *Machine) cancel(c *Call) {
	if !c.cancelled {
		c.cancelled = true
		m.events.Note("cancel", c.TID, c.Seq, 0)
		m.home.Cancel(c.TID, c.Seq)
	}
}

// Due lists the requests that home must answer soon. Any other call may block for as long as the program wants.
func (m *Machine) Due() (due []wire.CancelBody) {
	for c := range m.InFlight {
		if c.cancelled && (!m.halted || m.IsFreezing()) { // a frozen shadow ends no call
			due = append(due, wire.CancelBody{TID: c.TID, Seq: c.Seq})
		}
	}
	return due
}

// FileWritten is the reason for a move home after a result with Homeward.
const FileWritten = "another process has written a file that it has mapped"

// Result handles home's result for request seq of thread tid, and reports whether a call waits for it.
func (m *Machine) Result(tid id.HomePID, seq id.Seq, res homeproxy.Result) bool {
	t, ok := m.byTID[tid]
	switch {
	case !ok || t.call == nil || t.call.Seq != seq || seq == 0:
		return false
	case t.state == Spared:
		t.call.result = &res
	default:
		m.receive(t.call, res)
		m.attend()
	}
	return true
}

func (m *Machine) receive(c *Call, res homeproxy.Result) {
	name := homeproxy.Lookup(c.Nr).Name
	m.events.Note("result", c.TID, c.Seq, res.Ret)
	c.Seq = 0
	m.releaseTimers() // their signals are older
	if m.process.Received(c, res); !res.Kept && !res.NeedsCopy && !abi.IsRestart(res.Ret) {
		c.copy = 0 // a further piece does not begin at the copy
	}
	if res.Homeward {
		if c.Homeward = FileWritten; c.cancelled && res.Ret > 0 {
			c.Homeward = "a stop has interrupted its " + name
		}
	}
	switch {
	case res.NeedsCopy && c.Homeward != "": // a copy must not have the count of the earlier pieces
		m.take(c, ComeHome(c.Homeward))
	case res.NeedsCopy:
		m.take(c, m.needCopy(c))
	case res.AtHome:
		m.take(c, ComeHome(name))
	default:
		m.take(c, m.process.Continue(c, res))
	}
}

// Wake decides the Parked calls again.
func (m *Machine) Wake() {
	m.wake()
	m.attend()
}

func (m *Machine) wake() {
	for _, t := range m.threads {
		if c := t.call; t.state == Parked && !m.IsInterrupted(c) && !m.resigned {
			if c.continued {
				c.Nr = abi.SysRestartSyscall
			}
			m.begin(t, c.Notice, nil)
		}
	}
}

// release gives the thread of c its answer.
func (m *Machine) release(c *Call) {
	if c.proceeds {
		m.noteOvertaking()
		m.proceed(c)
		return
	}
	t := c.thread
	if c.answer == -abi.ERestartBlock {
		m.setBlock(t, c.Nr)
	}
	if !abi.IsRestart(c.answer) && m.mustHandleAtHome(t) { // the signal may have cut the call short, or come from it
		c.Homeward = cmp.Or(c.Homeward, "a signal that is older than a result")
	}
	if m.knowsTooMuch = m.knowsTooMuch || c.Homeward != ""; !abi.IsRestart(c.answer) {
		if t.moveOn(); c.Homeward != "" {
			t.cut = partial{c.Notice, uint64(c.answer), c.Homeward}
		}
		m.noteOvertaking()
		if t.cut.isSet() || !m.isEmpty() {
			t.stop = needed
		}
	}
	t.noteWait(c.Notice, c.answer)
	m.noteFragile()
	m.events.Note("answer", t.tid, id.Seq(len(m.waiting)+len(m.entering)), c.answer)
	m.enter(t, Computing)
	if m.process.Respond(c, c.answer, false); !abi.IsRestart(c.answer) {
		m.EndBlock(t.tid) // a later restart_syscall may continue a futex call
	}
}

// noteOvertaking says that a thread finishes its call. During a freeze, the waiting signals must then be queued
// before it runs on.
func (m *Machine) noteOvertaking() {
	if m.IsFreezing() && !m.isEmpty() {
		m.freeze.overtaken = true
	}
}
