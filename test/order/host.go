package order

import (
	"fmt"
	"slices"
	"sync"
	"syscall"

	"mosix/homeproxy"
	"mosix/homeproxy/files"
	"mosix/homeproxy/homeend"
	"mosix/homeproxy/hostend"
	"mosix/homeproxy/namecache"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/wire"
	"mosix/migrator/stay"
)

const killed = abi.SIGKILL

// note is what the host's agent records about a thread for its successor.
type note struct {
	seq     id.Seq
	sent    uint64 // the notification for which request seq was sent
	done    int64  // bytes of its transfer before that request
	unborn  bool
	blocked bool
	block   uint32
}

var journals = sync.Pool{New: func() any { return new(make([]byte, files.JournalSize)) }}

func newJournal() []byte {
	b := *journals.Get().(*[]byte)
	clear(b[:1<<10])
	return b
}

// host is the host's agent. It implements hostend.Process, hostend.Home and files.Process.
type host struct {
	agent
	*memory
	y       *away
	p       *process
	m       *hostend.Machine
	stay    *stay.Host
	table   *files.Table
	tickets [mostThreads + 1]files.Ticket
	born    [mostThreads + 1]bool // home has the thread's child
	link    *link

	copies        map[uint64][mostThreads + 1]uint64 // memory.worked in each
	halted        bool                               // home has reported a stop
	preparing     bool                               // from the start of a freeze to its image
	woken         bool                               // by WantCopy
	pauses        bool                               // as it has last told home
	borrowers     int
	stopping      id.HomePID // the thread that the machine has chosen, or 0
	failedAt      int64      // the last stop that has failed
	lastSignal    wire.SignalBody
	masks         int  // in the last Masks frame
	asksHome      bool // since the last homecoming
	freezes       int  // that have not ended
	refusesSignal bool // the next one cannot be queued
	torn          bool // the next copy fails after its cut
	protected     bool
	holds         bool                  // home has asked for a copy
	unmapCuts     map[id.HomePID]uint64 // Machine.LastCut when the munmap of a thread was noticed
	wantsHome     bool
	copying       bool // a copy holds the threads, so the guest dies with this agent
	gaveUp        bool // the copy or homecoming under way fails
	stuck         bool // so does the next stop
	doomed        bool // the guest is killed at the next read of its memory
	missed        bool // that read has failed
	traced        bool
	diesAtRest    bool
	resigned      bool
	told          bool   // of the guest's end
	tried         uint64 // world.nonce at the last copy that was not needed
	asked, stands bool   // the leader's call has asked for a copy, and stands in one
	signalled     int    // see checkBegun
}

func (y *away) newHost(protected bool) *host {
	h := &host{memory: &y.final.memory, y: y, p: y.final, unmapCuts: map[id.HomePID]uint64{}, copies: map[uint64][mostThreads + 1]uint64{hostend.FirstCopy: y.final.worked}}
	h.agent = agent{w: y.w, died: func() {
		if h.link.close(1); h.copying {
			y.endGuest(killed)
		}
		for _, t := range h.p.tasks {
			t.held, t.interrupt = false, false
			t.delayed, t.wait = false, timedWait{}
		}
		y.host = nil
		y.w.unprotectedDeath = y.w.unprotectedDeath || !y.store.IsValid() && !h.diesAtRest
	}}
	h.stay, h.protected = stay.NewHost(leases), protected
	h.step(stay.Arrive{Process: processID, LeaseEnd: stillTime + leases.Short, Protected: protected})
	y.host, h.m, h.table = h, hostend.New(h, h, leader, y.w.recorder("host")), files.New(h, y.journal)
	for _, t := range h.p.tasks {
		if t.at != inKernel || t.call.Nr != abi.SysExit {
			h.m.Add(t.tid)
		}
	}
	return h
}

// adopt starts the next agent.
func (y *away) adopt() {
	h := y.newHost(false)
	if y.fragile {
		y.endGuest(killed)
	}
	if y.guest == nil {
		return
	}
	answered, ret, _ := h.table.Recover(func(id.HomePID) bool { return true })
	var undecided []*task
	for _, t := range h.p.tasks {
		n := y.notes[t.tid]
		if h.m.Serial(t.tid, n.seq); n.blocked {
			h.m.AdoptBlock(t.tid, n.block)
		}
		switch c := h.m.Left(noticeOf(t)); {
		case t.at != notified:
		case t.notice == answered:
			t.finish(ret)
		case t.notice != n.sent || homeproxy.Lookup(c.Nr).Classify(c.Args) != homeproxy.Home && !homeproxy.ActsAtHome(c.Nr):
			undecided = append(undecided, t)
		default:
			c.Data = homeproxy.NewCall(c.Nr, c.Args)
			c.Data.GoOn(n.done)
			c.Request, _, _ = c.Data.Gather(h)
			c.Request.Mask = maskOf(t.tid)
			h.m.SetTimeout(c, &c.Request)
			h.m.Adopt(c)
		}
	}
	h.table.Resume()
	for _, t := range undecided {
		h.m.Enter(noticeOf(t))
	}
	h.m.Begin()
}

func noticeOf(t *task) hostend.Notice {
	return hostend.Notice{TID: t.tid, ID: t.notice, IP: t.regs.RIP, Nr: uint32(t.regs.OrigRAX), Args: t.regs.Args()}
}

func (h *host) list() {
	w, y := h.w, h.y
	if h.link != nil && h.link.cut {
		w.can("host sees the cut", 0, h.disconnect)
	}
	if h.mayConnect() {
		w.can("host connects", 0, y.connect)
	}
	if y.guest == nil {
		h.m.End()
		if h.phase() != stay.Running {
			w.can("host lets go", 0, h.letGo)
		}
		if !h.told && h.link != nil && !h.table.Sending() {
			w.can("host reports the end", 0, func() {
				h.told = true
				h.send(func(l *link, _ *homeend.Machine) { l.home.guestDied(y.status) })
			})
		}
		return
	}
	for _, t := range h.p.tasks {
		if t.at == entering {
			w.can("host receives", t.tid, func() { h.receive(t) })
		}
	}
	h.listTouches()
	goes := h.wantsHome || y.outdated
	if goes && h.mayGoHome() {
		w.can("host sends home", 0, h.startHomecoming)
	}
	if !goes && h.mayCopy() && (h.woken && h.m.WantsCopy() || h.holds && h.tried != w.nonce) {
		w.can("host copies", 0, h.startCopy)
	}
	h.listRoutines()
}

func (h *host) receive(t *task) {
	t.at = notified
	h.m.Enter(noticeOf(t))
}

// rests reports whether no signal is on its way into a guest that has never had a copy, and home has read all frames.
func (h *host) rests() bool {
	if h.w.script.Protect || h.link == nil || h.link.cut || len(h.link.up) > 0 || len(h.routines)+len(h.timers) > 0 {
		return false
	}
	return !slices.ContainsFunc(h.p.tasks, func(t *task) bool { return h.m.Coming(t.tid) != 0 })
}

// dieAtRest is a death after which the laws about signals still apply.
func (h *host) dieAtRest() {
	h.w.had[hostDies]++
	h.diesAtRest = true
	h.doom(1)
}

// resign ends the agent in order. It still receives notifications, and its last stop wakes the parked calls.
func (h *host) resign() {
	h.w.had[hostDies]++
	h.resigned = true
	h.m.Resign()
	for _, t := range h.p.tasks {
		if t.at == entering {
			h.receive(t)
		}
	}
	h.m.Wake()
	h.doom(1)
}

func (h *host) result(tid id.HomePID, seq id.Seq, res homeproxy.Result) {
	if !h.m.Result(tid, seq, res) && h.table.Confirm(tid, seq, res, h.Now()) {
		h.wantsHome = h.wantsHome || res.Homeward
		h.m.Wake()
	}
}

func (h *host) signal(b wire.SignalBody) {
	if h.table.Forget(); h.m.State(leader) == hostend.Uncopied && b.Number == 1 {
		h.signalled = h.p.task(leader).index() + 1
	}
	h.lastSignal = b
	h.halted = h.halted && b.Info.Signo() != abi.SIGCONT
	h.m.Signal(b, b.Info.Signo() == sigCore)
	if b.Info.Signo() == sigAwaited && h.w.onlyFaults(signalsAwaited, copies) && h.m.Coming(leader) == 0 {
		broken(LawSignals, "rt_sigtimedwait would miss a signal in the inbox")
	}
}

// checkLasts is called for each Cancel. A copy must not cancel a call that can last, if nothing has disturbed it.
func (h *host) checkLasts(tid id.HomePID) {
	s, ended := h.y.stub(tid), slices.ContainsFunc(h.y.stubs, func(x *stub) bool { return h.m.State(x.tid) == "" })
	if h.w.hadOnly(copies) && h.runs("copy") && h.m.IsFreezing() && !ended && h.y.popped == 0 && setOf(h.p.task(leader).pending) == 0 &&
		s.Sleeps() && (s.call.Nr == abi.SysRead || s.call.Nr == abi.SysSendto || s.call.Nr == syscall.SYS_SEMOP) {
		broken(LawLasts, fmt.Sprintf("a copy cancels the call of thread %d", tid))
	}
}

func (h *host) Now() int64        { return int64(h.w.now) + 1 }
func (h *host) Start(work func()) { work() }
func (h *host) IsKilled() bool    { return h.missed }

// IsStopped misses a SIGSTOP of this agent while the leader waits for an answer, as /proc does.
func (h *host) IsStopped() bool {
	return h.p.halted && (h.p.task(leader).at != notified || h.w.had[hostDies] > 0)
}

func (h *host) ReadMemory(a mem.Addr, b []byte) (int, error) {
	if h.missed = h.doomed; h.missed {
		h.y.endGuest(killed)
		return 0, syscall.ESRCH
	}
	return h.memory.ReadMemory(a, b)
}

func (h *host) Signals(tid id.HomePID) (st hostend.SignalState) {
	if t := h.p.task(tid); t != nil {
		st = hostend.SignalState{Pending: setOf(t.pending, h.p.pending), Private: setOf(t.pending), Shared: setOf(h.p.pending), Blocked: t.mask(), Caught: ^abi.SigBit(sigAwaited)}
	}
	return st
}

func (h *host) Halt(yes bool) {
	if h.act(); h.w.had[stops] == 0 || yes && !h.halted {
		broken(LawSignals, "the guest gets a SIGSTOP or SIGCONT that no process has sent")
	}
	if h.m.IsFreezing() {
		broken(LawSignals, "an image can get the agent's SIGSTOP or SIGCONT")
	}
	h.p.halted = yes
}

func (*host) Refusal(id.HomePID) *hostend.Step { return nil }

func (h *host) Decide(c *hostend.Call, plain bool) hostend.Step {
	t, n, bare := h.p.task(c.TID), &h.y.notes[c.TID], homeproxy.Request{Nr: c.Nr, Args: c.Args}
	n.sent = 0
	h.checkDecide(c, plain)
	switch do, ret := h.table.Call(files.Call{TID: c.TID, ID: c.ID, Nr: c.Nr, Args: c.Args, Plain: plain, Now: h.Now()}); {
	case do == files.Answer:
		return hostend.Answer(ret)
	case do == files.Wait:
		return hostend.Park
	case t.unmapped:
		if _, noticed := h.unmapCuts[c.TID]; !noticed {
			h.unmapCuts[c.TID] = h.m.LastCut()
		}
		if cut := h.unmapCuts[c.TID]; !h.m.IsCopied(cut) {
			return h.m.AwaitCopy(c, cut)
		}
		t.unmapped = false
		delete(h.unmapCuts, c.TID)
		if h.table.Unmap(c.TID, []image.Object{{Dev: fdMapped + uint64(c.TID)}}) {
			return hostend.Park
		}
	}
	if h.m.GoesForSignal() {
		return hostend.ComeHome("signal")
	}
	switch c.Nr {
	case abi.SysNanosleep:
		if !c.Restart {
			return h.m.Nap(c)
		}
	case abi.SysTkill:
		return hostend.Proceed
	case abi.SysTgkill:
		sig := int(c.Args[2])
		return h.m.Kill(c, hostend.Target{TID: leader}, sig, func() (abi.Siginfo, bool) { return infoOf(sig, abi.SITkill, 0), true }, nil)
	case abi.SysRtSigqueueinfo:
		return h.m.Kill(c, hostend.Target{Process: true}, sigRead, func() (abi.Siginfo, bool) { return abi.Siginfo{}, false }, func() hostend.Step {
			return h.m.Gather(c, h, func() bool { return false })
		})
	case abi.SysExit:
		h.table.EndThread(c.TID)
		return h.m.EndThread(c)
	case abi.SysClone:
		if h.born[c.TID] {
			return h.bear(c)
		} else if !h.m.BeginBirth(c) {
			return hostend.Park
		} else if n.unborn {
			c.Seq = n.seq
		}
		return hostend.Forward(bare)
	case abi.SysMmap, abi.SysFork, abi.SysExitGroup, syscall.SYS_UMASK:
		return hostend.Forward(bare)
	case abi.SysRtSigtimedwait:
		if c.Awaits = abi.SigBit(sigAwaited); (h.Signals(c.TID).Pending|h.m.Coming(c.TID))&c.Awaits != 0 {
			return hostend.Stop
		}
	}
	return h.m.Gather(c, h, func() bool { return false })
}

func (h *host) Sending(c *hostend.Call) {
	h.checkRequest(c)
	h.tickets[c.TID] = h.table.Sent(c.TID, &c.Request, h.Now())
	h.act()
	n := &h.y.notes[c.TID]
	if n.seq, n.sent, n.done, n.unborn = c.Seq, c.ID, 0, c.Nr == abi.SysClone; c.Data != nil {
		n.done = c.Data.Total()
	}
}

func (h *host) Received(c *hostend.Call, res homeproxy.Result) {
	h.noteInterruption(c, res)
	if !res.NeedsCopy {
		h.asked, h.stands = false, false
	}
	h.table.Result(h.tickets[c.TID], c.Request, res, h.Now())
}

func (h *host) Continue(c *hostend.Call, res homeproxy.Result) hostend.Step {
	switch {
	case c.Nr == abi.SysClone && res.Ret > 0:
		h.born[c.TID] = true
		return h.bear(c)
	case c.Nr == abi.SysClone:
		h.y.notes[c.TID].unborn = false
		if h.m.EndBirth(); res.Ret == homeproxy.Unserved {
			return hostend.ComeHome("clone")
		}
	case c.Nr == syscall.SYS_TIMER_GETOVERRUN && res.Ret >= 0:
		res.Ret = h.m.Overruns(0, res.Ret)
		if res.Ret != h.p.overruns && len(h.y.stubs) == 1 && !h.traced && h.w.onlyFaults(signalsTimer, copies) {
			broken(LawSignals, "timer_getoverrun differs from the last signal of the timer")
		}
	case c.Data != nil:
		return h.m.Scatter(c, res)
	}
	return hostend.Answer(res.Ret)
}

func (h *host) Respond(c *hostend.Call, ret int64, here bool) {
	h.act()
	switch t := h.p.task(c.TID); {
	case t.at != notified || t.notice != c.ID:
		broken(LawOnce, "a call is answered twice")
	case here:
		h.p.begin(t, 0)
	case abi.IsRestart(ret) && !t.interrupt:
		broken(LawInterrupts, "the program sees a restart code")
	default:
		h.checkAnswer(t, c, ret)
		if t.finish(ret); c.Awaits != 0 || !abi.IsRestart(ret) {
			h.asked, h.stands = false, false
		}
	}
	h.table.Push()
}

func (h *host) NoteBlock(tid id.HomePID, nr uint32, yes bool) {
	h.act()
	h.y.notes[tid].block, h.y.notes[tid].blocked = nr, yes
}

func (h *host) NoteFragile(yes bool) {
	h.act()
	h.y.fragile = yes
}

func (h *host) Abandon() {
	if !h.protected || h.w.hadOnly(signalsProcess, copies) && !h.w.calls("receive") {
		broken(LawNeedless, "the host kills its guest")
	}
	h.act()
	h.y.endGuest(killed)
}

func (h *host) Send(tid id.HomePID, seq id.Seq, req homeproxy.Request) {
	h.act()
	h.y.notes[tid].seq = h.m.Serial(tid, seq+id.Seq(len(req.Then)))
	h.Call(tid, seq, req, false)
}

func (h *host) Serial(tid id.HomePID) id.Seq             { return h.m.Serial(tid, 0) }
func (h *host) Shares() (here, atHome bool)              { return h.m.Bears(), false }
func (*host) InFlight(func(homeproxy.Request) bool) bool { return false }
func (*host) Random([]byte)                              {}
func (*host) Ahead(id.HomePID, homeproxy.Request)        {}
func (*host) Fetch(int32, namecache.Fetch)               {}
func (*host) ReadShared(files.Shared, namecache.Fetch)   {}
