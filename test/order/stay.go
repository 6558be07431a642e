package order

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"mosix/homeproxy/homeend"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/migrator/stay"
)

// away has all that outlives the agents while the process is away.
type away struct {
	w    *world
	home *home // nil while that agent is dead
	host *host

	state    stay.State // in the record
	orders   stay.Order // the last number
	stubs    []*stub
	pending  []abi.Siginfo // for the shadow
	ring     []homeend.Signal
	popped   uint32
	rung     bool
	stirred  bool
	outdated bool
	store    store

	guest   *process // nil when it has ended
	final   *process // the guest, also then
	status  int      // of its end
	notes   [mostThreads + 1]note
	journal []byte
	hostOff bool
	fragile bool
	links   []*link // those with frames on their way
}

// leave moves the process to a host.
func (w *world) leave() {
	p, blocks := w.native, map[id.HomePID]uint32{}
	until := map[id.HomePID]int64{}
	y := &away{w: w, journal: newJournal(), state: stay.StateCommitted}
	for _, t := range p.tasks {
		if y.stubs = append(y.stubs, &stub{y: y, tid: t.tid}); t.at == inKernel && !w.opOf(t).blocks {
			t.finish(-abi.ERestartNoInt)
		} else if t.at == inKernel {
			p.scatter(t, t.call.interrupted())
		}
		if t.showRestart(); t.at != returning {
			continue
		}
		switch nr, ret := w.opOf(t).nr, int64(t.regs.RAX); {
		case abi.TimeoutOf(nr) != abi.TimeoutNone && (ret == -abi.EINTR || ret == -abi.ERestartBlock):
			t.regs.OrigRAX = nr
			if nr == abi.SysRtSigtimedwait && t.regs.RDX != 0 {
				blocks[t.tid], until[t.tid] = uint32(nr), int64(w.now+time.Minute)
				t.finish(-abi.ERestartBlock)
				continue
			}
			t.finish(-abi.ERestartNoHnd)
		case ret == -abi.ERestartBlock:
			blocks[t.tid] = uint32(nr)
		}
	}
	first := p.capture(p.tasks)
	first.Stopped = w.stopped
	if w.script.Protect {
		y.store = store{begun: true, end: 1, snapshot: first.clone(), Copy: homeend.Copy{Number: hostend.FirstCopy}}
	}
	if y.guest = w.restore(first, true); w.visit != nil {
		y.guest.pages = w.visit.lastRound()
	}
	w.native, w.stay, y.final = nil, y, y.guest
	for _, t := range y.guest.tasks {
		t.wait = timedWait{until: until[t.tid], sleeps: blocks[t.tid] == abi.SysClockNanosleep}
		t.wait.begun = t.at == returning && int64(t.regs.RAX) == -abi.ERestartSys
	}
	y.startHome()
	h := y.newHost(w.script.Protect)
	h.halted, y.guest.halted = w.stopped, w.stopped
	h.m.Arrive(&first.Process, blocks, until)
	if w.script.Protect {
		h.m.Protect(&first.Process)
	}
	h.m.Begin()
}

// mayLeave is false while a thread has a partial result that only home could complete.
func (p *process) mayLeave() bool {
	return !slices.ContainsFunc(p.tasks, func(t *task) bool {
		return t.at == inKernel && len(t.call.moved)+int(t.data.Total()) > 0 || t.at == returning && isPartial(t.regs)
	})
}

func (y *away) stub(tid id.HomePID) *stub {
	return y.stubs[slices.IndexFunc(y.stubs, func(s *stub) bool { return s.tid == tid })]
}

func (y *away) agents() (all []*agent) {
	if y.home != nil {
		all = append(all, &y.home.agent)
	}
	if y.host != nil {
		all = append(all, &y.host.agent)
	}
	return all
}

func (y *away) end() {
	for _, a := range y.agents() {
		a.end()
	}
	journals.Put(&y.journal)
	y.w.stay = nil
}

func (y *away) list() {
	w := y.w
	for _, s := range y.stubs {
		if !w.stopped && !s.exited && s.canRun() {
			w.can("stub", s.tid, s.run)
		}
	}
	if y.guest != nil {
		y.guest.list()
	}
	if y.home != nil {
		y.home.list()
	} else {
		w.can("home starts", 0, y.startHome)
	}
	if y.host != nil {
		y.host.list()
	} else if !y.hostOff {
		w.can("host starts", 0, y.adopt)
	}
	y.listLinks()
}

// endGuest ends the guest with a wait status.
func (y *away) endGuest(status int) {
	if y.guest != nil {
		y.guest, y.status = nil, status
	}
}

// exit ends the process as its guest has asked.
func (y *away) exit() {
	y.final.checkEnd()
	y.w.ended = true
}

// arrive lets the process continue at home from s, with the signals that wait there.
func (y *away) arrive(s *snapshot, taken []homeend.Signal) {
	p := y.w.restore(s, false)
	for _, sig := range slices.Concat(taken, y.ring) {
		if !sig.Directed {
			sig.TID = 0
		}
		p.queue(sig.TID, sig.Info)
	}
	for _, t := range p.tasks {
		if y.stub(t.tid).exited {
			broken(LawFinal, fmt.Sprintf("thread %d has ended at home, but is in the image", t.tid))
		}
		t.pending = append(t.pending, y.stub(t.tid).pending...)
	}
	p.pending, y.w.native = append(p.pending, y.pending...), p
	if y.host != nil && y.host.wantsHome {
		y.w.beginVisit(y.final)
	}
}

// checkCopy checks that no file has what a takeover would take back.
func (y *away) checkCopy() {
	for fd := fdLog; fd < fdPipe && y.store.snapshot != nil && y.w.had[skipsSerial] == 0; fd++ {
		if !y.w.things.failed[fd] && !strings.HasPrefix(y.store.snapshot.streams[fd], y.w.things.streams[fd][:max(len(y.w.things.streams[fd])-dataSize, 0)]) {
			broken(LawFinal, fmt.Sprintf("descriptor %d has output that the copy lacks", fd))
		}
	}
}

// checkBegun is called when a handler runs before t repeats its call. That must not happen to a call that was
// waiting for its copy when the signal came, if nothing else has disturbed it.
func (y *away) checkBegun(t *task) {
	if w := y.w; w.hadOnly(signalsProcess) && w.had[signalsProcess] == 1 && len(y.stubs) == 1 && w.opOf(t).blocks && y.host.signalled == t.index()+1 {
		broken(LawBegins, "its handler runs first, and the call then blocks")
	}
}

// checkRest checks a stay in which only a peer can make a step.
func (y *away) checkRest() {
	y.host.checkDeadlines()
	for _, s := range y.stubs {
		if s.slot.Saved && !s.slot.Busy && y.w.onlyFaults(copies) {
			broken(LawOnce, "a slot keeps the result of the agent's call")
		}
		// The exit of a thread dies with the host's agent. The move home then removes that thread.
		if s.exited != (y.guest.task(s.tid) == nil) && y.w.had[hostDies] == 0 && !y.awaitsCopyToExit(s) {
			broken(LawThreads, fmt.Sprintf("only one of them has thread %d", s.tid))
		}
	}
	if y.fragile {
		broken(LawNeedless, "the next agent would kill a guest that rests")
	}
	if y.home.freeing || y.home.m.Frees() {
		broken(LawEnds, "the shadow frees its memory for ever")
	}
}

// awaitsCopyToExit reports whether the copy needs the thread s, which has ended on the host.
func (y *away) awaitsCopyToExit(s *stub) bool {
	return !s.exited && y.home.m.Protects() && y.home.m.Has(s.tid, func(nr uint32) bool { return nr == abi.SysExit })
}

// checkStopped checks a stay that rests while the process is stopped.
func (y *away) checkStopped() {
	if hasHost(y.w) && y.host.link != nil && y.host.freezes == 0 && !y.guest.halted {
		broken(LawRests, "only the shadow is stopped")
	}
	hurried := y.home.runs("takeover") || hasHost(y.w) && y.host.phase() == stay.Sent
	if hurried && y.w.callsOnly("log", "other", "send", "ask", "input", "truncate", "receive") && y.w.onlyFaults(stops, hostSilent, copies, "recall") {
		broken(LawEnds, "a takeover or a homecoming waits for SIGCONT")
	}
}
