package hostend

import (
	"cmp"
	"slices"
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/mem"
)

// attempt describes the call that a thread repeats or continues after a stop.
type attempt struct {
	blocked bool   // restart_syscall continues a forwarded call
	block   uint32 // that call
	until   int64  // its deadline
	waited  waited
	partial partial // the transfer that the thread repeats
	cut     partial // the transfer that the latest result has ended early
	sealed  uint64  // the signals that unsettle has added to its mask
	nap     uint32  // napOf its short sleep, or 0
}

// waited is a call that got a restart code after the thread had begun to wait in it. A signal that comes
// before the thread repeats the call must have the same effect as a signal during the wait.
type waited struct {
	Notice
	ret int64
}

// partial is a call that has the result n, but does not end here: a read or write that has transferred n bytes, or
// a call whose result the thread may only get at home.
type partial struct {
	Notice
	n        uint64
	homeward string // see Call.Homeward
}

func (p partial) isSet() bool { return p.n != 0 || p.homeward != "" }

func (p partial) isOf(c *Call) bool { return p.isSet() && p.Nr == c.Nr && p.Args == c.Args }

// codeFor returns the restart code for a thread that makes the call nr now, or 0. After ERESTART_RESTARTBLOCK, any call
// but restart_syscall is a new one.
func (w waited) codeFor(nr uint32) int64 {
	if nr == abi.SysRestartSyscall || nr == w.Nr && w.ret != -abi.ERestartBlock {
		return w.ret
	}
	return 0
}

// noteWait leaves out futex: the next futex call may be a FUTEX_WAKE, which never returns EINTR.
func (t *thread) noteWait(n Notice, ret int64) {
	if abi.IsRestart(ret) && ret != -abi.ERestartNoInt && n.Nr != abi.SysFutex {
		t.waited = waited{n, ret}
	}
}

// AdoptBlock says that an earlier agent has noted the call that restart_syscall continues, or a short sleep.
func (m *Machine) AdoptBlock(tid id.HomePID, nr uint32) {
	t, ok := m.byTID[tid]
	if !ok {
		return
	}
	if nr&napped != 0 {
		t.nap = nr
	} else {
		m.setBlock(t, nr)
	}
}

func (m *Machine) setBlock(t *thread, nr uint32) {
	t.blocked, t.block = true, nr
	m.process.NoteBlock(t.tid, nr, true)
}

// EndBlock says that restart_syscall continues no forwarded call for a thread.
func (m *Machine) EndBlock(tid id.HomePID) {
	if t, ok := m.byTID[tid]; ok && t.blocked {
		t.blocked, t.until = false, 0
		m.process.NoteBlock(tid, 0, false)
	}
}

// Restarted returns the call that restart_syscall continues in a thread, and its deadline or 0.
func (m *Machine) Restarted(tid id.HomePID) (nr uint32, until int64) {
	if t, ok := m.byTID[tid]; ok && t.blocked {
		return t.block, t.until
	}
	return abi.SysFutex, 0
}

// Gather returns the step that sends c home, with its inputs from memory. If stays is true afterwards, the
// process must come home for the call.
func (m *Machine) Gather(c *Call, memory homeproxy.Memory, stays func() bool) Step {
	var st SignalState
	t, row := c.thread, homeproxy.Lookup(c.Nr)
	if row.NeedsMask(c.Args) {
		st = m.process.Signals(c.TID)
	}
	if m.IsInterrupted(c) || st.admits(st.Blocked) {
		return Repeat // the handler must run first: its signal would not interrupt a forwarded call
	}
	c.Data = homeproxy.NewCall(c.Nr, c.Args)
	c.Data.PID = int(m.leader)
	if p := t.partial; p.isOf(c) {
		t.partial = partial{}
		c.Data.GoOn(int64(p.n))
	}
	req, errno, class := c.Data.Gather(memory)
	switch c.OwnMask, req.Mask = homeproxy.OwnMask(req, c.Args), st.Blocked; {
	case class == homeproxy.ComeHome, stays():
		return ComeHome(row.Name)
	case errno != 0:
		return Answer(-int64(errno))
	case c.OwnMask != nil && c.AdmitsItself(m.process.Signals(c.TID)):
		return Answer(-abi.ERestartNoHnd)
	}
	m.SetTimeout(c, &req)
	// Home would only ask for a copy.
	if m.protected && c.copy == 0 && class == homeproxy.Home && homeproxy.ReachOf(req) == homeproxy.ReachesWorld {
		return m.needCopy(c)
	}
	return Forward(req)
}

// Scatter writes the outputs of c into the guest's memory. A transfer may go on with a further request: for
// its next piece, or for the rest after a Cancel that has lost its reason.
func (m *Machine) Scatter(c *Call, res homeproxy.Result) Step {
	if c.until == 0 && res.Left > 0 {
		c.until = m.process.Now() + int64(res.Left)
	}
	if c.whole = res.Regular; abi.IsRestart(res.Ret) && c.Data.Total() > 0 && (c.whole || m.isUndisturbed(c)) {
		c.Restart = false
		return Forward(c.Request)
	}
	ret, again := c.Data.Scatter(res, m.process)
	cut := !again && !c.expired && ret > 0 && (abi.IsRestart(res.Ret) || (c.cancelled || c.adopted) && c.Data.Short(res))
	if c.thread.cut = (partial{}); cut {
		c.thread.cut = partial{Notice: c.Notice, n: uint64(ret)}
	}
	if again || cut && m.isUndisturbed(c) {
		if req, errno, class := c.Data.Gather(m.process); errno == 0 && (class == homeproxy.Home || class == homeproxy.Both) {
			req.Mask, c.Restart = c.Request.Mask, false
			return Forward(req)
		}
	}
	return Answer(ret)
}

// isUndisturbed reports whether neither a signal, a stop nor a timeout ends the transfer c.
func (m *Machine) isUndisturbed(c *Call) bool {
	return !c.expired && m.isCalm(c) && !c.HasSignal(m.process.Signals(c.TID))
}

// keepPartial lets the thread of c transfer only the rest when it repeats the call.
func (c *Call) keepPartial() {
	if c.Data != nil && c.Data.Total() > 0 {
		c.thread.partial = partial{Notice: c.Notice, n: uint64(c.Data.Total()), homeward: c.Homeward}
	}
}

// showCall puts h back into the call n, if the kernel has just prepared to repeat it. ret is a restart code.
func (h Held) showCall(n Notice, ret int64) {
	const syscallSize = 2
	if r := h.Regs; r.RAX == uint64(n.Nr) && r.RIP+syscallSize == n.IP && r.Args() == n.Args {
		r.RIP, r.OrigRAX, r.RAX = n.IP, r.RAX, uint64(ret)
	}
}

// settle ends the partial transfer that h would repeat: the call returns the number of bytes transferred. A
// handler or the next node would not know that count.
func (m *Machine) settle(h Held) {
	t, ok := m.byTID[h.TID]
	if !ok {
		return
	}
	r := h.Regs
	*h.Mask, t.sealed = *h.Mask&^t.sealed, 0
	if s := &t.stand.regs; t.needs && t.stand.copy != 0 { // so that it stands in the next copy too
		h.showCall(Notice{IP: s.RIP, Nr: uint32(s.OrigRAX), Args: s.Args()}, cmp.Or(t.waited.ret, -abi.ERestartNoInt))
	}
	if w := t.waited; w.ret != 0 { // so that a signal ends the wait
		if w.ret == -abi.ERestartBlock {
			w.Nr = abi.SysRestartSyscall
		}
		h.showCall(w.Notice, w.ret)
	}
	if x := t.partial; x.isSet() {
		h.showCall(x.Notice, -abi.ERestartNoInt)
		if r.Args() == x.Args && abi.IsRestart(int64(r.RAX)) && (uint32(r.OrigRAX) == x.Nr || r.OrigRAX == abi.SysRestartSyscall) {
			r.OrigRAX, r.RAX, t.partial, t.cut = uint64(x.Nr), x.n, partial{}, x
			m.knowsTooMuch = m.knowsTooMuch || x.homeward != ""
		}
	}
}

// noteFragile records whether the guest would get a wrong result if this agent died now.
func (m *Machine) noteFragile() {
	now := m.knowsTooMuch || m.isSending() || slices.ContainsFunc(m.threads, func(t *thread) bool { return t.partial.isSet() || t.cut.isSet() })
	if now != m.fragile {
		m.fragile = now
		m.process.NoteFragile(now)
	}
}

// checkTrack is called when a stop ends. A thread may have got a result with which it must not continue here, or
// one that needed a stop, which has failed. Home then takes over from the copy, if there is one.
func (m *Machine) checkTrack() {
	wrong := m.knowsTooMuch
	for _, t := range m.threads {
		if t.stop == needed {
			wrong, t.stop, t.cut = true, unstopped, partial{}
		}
	}
	if m.knowsTooMuch = false; wrong && m.protected {
		m.running = false
		m.process.Abandon()
	}
}

// unsettle lets h continue the transfer that was cut short to stop it. A thread that has a signal to handle gets the
// partial count, as in the kernel. One with a result for home waits for the next move, and blocks all signals.
func (m *Machine) unsettle(h Held) {
	t, ok := m.byTID[h.TID]
	if !ok {
		return
	}
	r := h.Regs
	x := t.cut
	if t.cut = (partial{}); x.isSet() && r.RAX == x.n && r.Args() == x.Args && (r.OrigRAX == uint64(x.Nr) || r.OrigRAX == abi.SysRestartSyscall) && (x.homeward != "" || !m.isChosen(h)) {
		x.IP = r.RIP // an earlier agent may have got the notification
		if t.partial, r.OrigRAX, r.RAX = x, uint64(x.Nr), code(abi.ERestartNoInt); x.homeward != "" {
			t.sealed, *h.Mask = ^*h.Mask, ^uint64(0)
		}
	}
}

// isChosen is like handles, but leaves out the signals for the process that the leader takes.
func (m *Machine) isChosen(h Held) bool {
	if mask := *h.Mask | ^m.process.Signals(m.leader).Blocked&^m.process.Signals(h.TID).Private; h.TID != m.leader {
		h.Mask = &mask
	}
	return m.handles(h)
}

// code returns the content of RAX for a restart code.
func code(n int64) uint64 { return uint64(-n) }

// SetTimeout records the deadline of a timed call that has no restart block, or gives req the remaining time.
// Such a call ends with EINTR after a mere stop. It is answered with ERESTART_RESTARTBLOCK instead. If no
// handler runs, the guest's kernel then makes restart_syscall, which tells a continued call from a new one.
func (m *Machine) SetTimeout(c *Call, req *homeproxy.Request) {
	switch d, timed := req.Timeout(); {
	case abi.TimeoutOf(uint64(c.Nr)) == abi.TimeoutNone || c.Restart:
	case c.until == 0 && timed:
		c.until = m.process.Now() + int64(d)
	case c.until == 0:
	case timed:
		req.SetTimeout(time.Duration(c.until - m.process.Now()))
	default: // the timeout is a socket option, which home's kernel would start again
		m.process.After(time.Duration(c.until-m.process.Now()), func() {
			if c.Seq != 0 {
				c.expired = true
				m.cancel(c)
			}
		})
	}
}

// outcome turns a result into the return value for the guest's kernel. A stop, an ignored signal and a signal
// for another thread must not show as EINTR. If a handler runs, that kernel returns EINTR.
func (m *Machine) outcome(c *Call, ret int64) int64 {
	const connect, inProgress = 42, 115
	switch sysV, waited := abi.WaitsAtSysV(uint64(c.Nr)), c.waitCode != 0 || c.continued; {
	case sysV && waited && ret == -abi.EINVAL: // its object was removed between two attempts
		return -abi.EIDRM
	case sysV && !waited && ret == -abi.ERestartNoInt: // any other code says that its object has existed
	case abi.TimeoutOf(uint64(c.Nr)) == abi.TimeoutNone || c.Restart || ret != -abi.EINTR && !abi.IsRestart(ret):
	case c.expired && c.Nr == connect && !m.isLocal(mem.Addr(c.Args[1])):
		return -inProgress
	case c.expired:
		return -abi.EAGAIN
	case c.until != 0, c.continued:
		c.thread.until = c.until
		return -abi.ERestartBlock
	case ret == -abi.EINTR:
		return -abi.ERestartNoHnd
	}
	if ret == -abi.ERestartNoInt && c.waitCode != 0 {
		return c.waitCode
	}
	return ret
}

// isLocal reports whether at is the address of a Unix socket. A connect to it waits for room in the
// listener's queue. At its timeout it fails with EAGAIN, not EINPROGRESS.
func (m *Machine) isLocal(at mem.Addr) bool {
	var family [2]byte
	_, _ = m.process.ReadMemory(at, family[:]) // stays 0 after an error
	return family == [2]byte{1}
}

// Nap returns the step of a short sleep, which runs on this host.
func (m *Machine) Nap(c *Call) Step {
	m.setNap(c.thread, napOf(c.Args))
	return Proceed
}

// napped marks a short sleep for NoteBlock. No call has such a number.
const napped = 1 << 31

// napOf returns a checksum of the registers of a short sleep.
func napOf(args [6]uint64) uint32 {
	var sum uint64
	for _, a := range args {
		sum = (sum ^ a) * 0x9e3779b97f4a7c15
	}
	return napped | uint32(sum>>33)
}

func (m *Machine) setNap(t *thread, nap uint32) {
	if t.nap != nap {
		t.nap = nap
		m.process.NoteBlock(t.tid, nap, nap != 0)
	}
}

// restartNap makes h repeat its short sleep from the beginning, unless a handler runs. Only this host's kernel
// knows the remaining time. restart_syscall also continues futex waits, which the machine does not see.
func (m *Machine) restartNap(h Held) {
	t, ok := m.byTID[h.TID]
	if !ok {
		return
	}
	r := h.Regs
	sleeps := napOf(r.Args()) == t.nap
	if int64(r.RAX) == -abi.ERestartBlock && !t.blocked && (r.OrigRAX == abi.SysNanosleep || r.OrigRAX == abi.SysRestartSyscall && sleeps) {
		m.freeze.naps[h.TID], r.OrigRAX, r.RAX = r.OrigRAX, abi.SysNanosleep, code(abi.ERestartNoHnd)
	}
}
