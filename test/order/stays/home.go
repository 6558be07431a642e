package stays

import (
	"fmt"
	"slices"
	"time"

	"mosix/balancer/budget"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/wire"
	"mosix/migrator/stay"
)

// home is home's agent.
type home struct {
	*agent
	homeFacts
	m      *stay.Home
	aways  map[*process]*away
	orders map[stay.Order]func(stay.Answer)
	fuse   int // it dies before its nth new state from now; 0: never
}

// away is what that agent has for one stay.
type away struct {
	*shadow
	facts
	w          *world
	h          *home
	over       bool
	tasks      []stay.HomeTask
	worker     *routine // nil while it performs a task
	conns      map[stay.Conn]*stream
	wasStopped bool
	alarm      stay.Time
}

// startHome starts an agent, which adopts the shadows.
func (w *world) startHome() {
	h := &home{agent: &agent{w: w}, m: stay.NewHome(homeNode, w.leases), aways: map[*process]*away{}, orders: map[stay.Order]func(stay.Answer){}}
	h.voices = map[*host]stay.Time{}
	h.reserved = map[*process]stay.Reserve{}
	h.regrows = map[*process]bool{}
	w.home = h
	h.spawn(h.watchHosts)
	var shadows []*shadow
	states := map[id.Epoch][]stay.State{}
	for _, p := range w.processes {
		if s := p.shadow; s != nil && !p.ended {
			shadows = append(shadows, s)
			if s.first.PID != 0 {
				states[s.epoch] = append(states[s.epoch], s.record.State)
			}
		}
	}
	for _, s := range shadows {
		if s.first.PID != 0 {
			s.agree(states[s.epoch])
		}
		if s.record.State == stay.StateParked {
			s.run()
		} else {
			h.begin(s, stay.Adopt{Park: s.parked(), State: s.record.State, LeaseEnd: s.record.LeaseEnd, Taking: s.taking && s.hasCopy})
		}
	}
}

// agree gives a member the state that counts for its family.
func (s *shadow) agree(family []stay.State) {
	own := s.record.State
	state := stay.Agree(own, family)
	waits := slices.ContainsFunc(family, func(x stay.State) bool { return x != stay.StateParked })
	require((state == stay.StateAway) == slices.Contains(family, stay.StateAway), LawImage, "a family disagrees on whether it has run")
	require((state != stay.StateParked) == waits, LawLease, "a member continues without its family")
	require(state == own || state == stay.StateAway || own == stay.StateParked, LawImage, "a member continues from another image")
	s.record.State = state
}

func (s *shadow) parked() stay.Park {
	return stay.Park{Host: s.host.name, Epoch: s.epoch, First: s.first, Protected: s.hasCopy, WhyNoCopy: "It has left without one."}
}

// run lets the process continue from the image in its region.
func (s *shadow) run() {
	require(!s.spoiled, LawImage, "its guest or a relative has run since")
	require(s.claimed || !s.guest.lives(), LawLease, "the process runs at home, and its guest lives")
	s.p.shadow = nil
}

// begin begins a stay with Park or Adopt.
func (h *home) begin(s *shadow, e stay.HomeEvent) *away {
	a := &away{shadow: s, w: h.w, h: h, conns: map[stay.Conn]*stream{}}
	h.aways[s.p] = a
	h.spawn(a.work)
	a.note(e)
	a.tick()
	return a
}

func (a *away) tick() {
	a.h.after(time.Second, func() {
		if a.over {
			return
		}
		a.note(stay.Tick{})
		if a.wasStopped && !a.isStopped() {
			a.wasStopped = false
			a.note(stay.Continued{})
		}
		a.tick()
	})
}

func (a *away) isStopped() bool { return a.w.now < a.stoppedUntil }

// step passes an event to the machine. p is nil if it names no process.
func (h *home) step(p *process, e stay.HomeEvent) error {
	w := h.w
	var of id.Process
	if p != nil {
		of = p.id
	}
	before := h.m.View(of, w.now).Phase
	actions, err := h.m.Step(of, e, w.now)
	after := h.m.View(of, w.now).Phase
	if w.Trace != nil {
		text := fmt.Sprintf("home %d %T%v: %v, %s", of.PID, e, e, err, after)
		for _, x := range actions {
			text += fmt.Sprintf("; %d %T%v", x.Process.PID, x.Task, x.Task)
		}
		w.log(text)
	}
	w.noteStep(before, after, err)
	a := h.aways[p]
	if a != nil {
		a.checkEvent(e, err == nil)
	}
	for _, x := range actions {
		h.perform(x)
	}
	if a != nil && !a.over {
		a.checkOutcome(e)
	}
	if a != nil {
		a.checkFamily()
	}
	h.checkTurns()
	return err
}

func (h *home) note(p *process, e stay.HomeEvent) {
	_ = h.step(p, e) // step has checked the refusal
}

// accepts reports whether the machine takes an event of this stay.
func (a *away) accepts(e stay.HomeEvent) bool { return !a.over && a.h.step(a.p, e) == nil }

func (a *away) note(e stay.HomeEvent) { a.accepts(e) }

// newOrder returns the number for an order. answered is called within a step.
func (h *home) newOrder(answered func(stay.Answer)) stay.Order {
	o := h.w.newOrder()
	h.orders[o] = answered
	return o
}

// await gives the order with the number o, and waits for its answer.
func (h *home) await(r *routine, p *process, o stay.Order, e stay.HomeEvent) (answer stay.Answer) {
	check := h.orders[o]
	h.orders[o] = func(x stay.Answer) {
		check(x)
		answer = x
		r.wakeAfter(0)
	}
	h.note(p, e)
	r.block()
	return answer
}

func (h *home) perform(action stay.HomeAction) {
	switch x := action.Task.(type) {
	case stay.Answer:
		answered := h.orders[x.Order]
		require(answered != nil, LawAnswer, "home answers twice")
		delete(h.orders, x.Order)
		answered(x)
	case stay.WakeTurns:
		require(!h.turnAlarm, LawNeedless, "turns have two timers")
		h.turnAlarm = true
		h.after(x.At-h.w.now, func() {
			h.turnAlarm = false
			h.note(nil, stay.TurnTick{})
		})
	default:
		a := h.aways[h.w.processes[action.Process.PID-1]]
		require(a != nil, LawAlone, "a task follows the end of its stay")
		a.checkTask(x)
		a.start(x)
	}
}

// start performs a task, or queues it for work.
func (a *away) start(task stay.HomeTask) {
	h := a.h
	switch x := task.(type) {
	case stay.Record:
		a.write(x)
	case stay.Wake:
		a.alarm = x.At
		h.after(x.At-a.w.now, func() {
			if a.alarm == x.At {
				a.note(stay.Tick{})
			}
		})
	case stay.SendRecall:
		a.conns[x.Conn].send(frame{kind: wire.Recall, flag: x.Optional})
	case stay.SendTurn:
		a.conns[x.Conn].say(wire.Turn)
	case stay.SendUnprotect:
		a.conns[x.Conn].say(wire.Unprotect)
	case stay.BreakOff:
		h.soon(a.arrival.stream.close)
	case stay.Inquire:
		a.inquire()
	case stay.AwaitIdle:
		h.after(x.Pause+a.w.lag(), func() { a.note(stay.ShadowIdle{}) })
	case stay.Disconnect:
		if x.Kill {
			a.conns[x.Conn].say(wire.Kill)
		}
		h.soon(a.conns[x.Conn].close)
	case stay.Close:
		a.over = true
		delete(h.aways, a.p)
	case stay.CallHome:
		h.soon(func() { h.recall(a.p, stay.Recall{Patient: true}) })
	case stay.ChargeCopy, stay.WarnShortage:
	default:
		a.tasks = append(a.tasks, task)
		if a.worker != nil {
			a.worker.wakeAfter(0)
		}
	}
}

func (a *away) write(r stay.Record) {
	if r.State != a.record.State && a.w.left > 0 {
		a.h.fuse--
		if a.h.fuse == 0 {
			panic(a.h)
		}
	}
	a.record = r
	if r.Alone {
		a.first = id.Process{}
	}
	a.checkLease()
}

// work performs the tasks that use the shadow.
func (a *away) work(r *routine) {
	for {
		if len(a.tasks) == 0 {
			a.worker = r
			r.block()
			a.worker = nil
		}
		r.work()
		if a.over {
			return
		}
		task := a.tasks[0]
		a.tasks = a.tasks[1:]
		switch task.(type) {
		case stay.Examine:
			a.examine()
		case stay.FreeMemory:
			a.free()
		case stay.DropCopy:
			require(!a.hasCopy, LawEvicted, "home drops a valid copy")
			a.note(stay.CopyDropped{Shadow: a.w.lifeOf(a.p)})
		case stay.TakeOver:
			a.takeOver(r)
		case stay.Resume:
			a.restore(r)
		case stay.KillLost, stay.EndBySignal:
			a.end(true)
		}
	}
}

const roundTrip = 5 * time.Millisecond

func (a *away) examine() {
	if a.p.ended {
		a.note(stay.ShadowEnded{Killed: a.p.killed})
		return
	}
	e := stay.Examined{HostAlive: a.host.seemsAlive(), RoundTrip: roundTrip, Locks: a.locks, CopiedAt: a.copiedAt, Need: a.need()}
	e.Freezer = a.w.now < a.frozenUntil
	a.note(e)
}

// need lets the copy of each third stay be in memory.
func (a *away) need() stay.Need {
	signal := a.signal
	if a.hasCopy {
		signal = a.uncopied
	}
	n := stay.Need{Bytes: min(uint64(a.epoch%3), 1) * processSize, Free: a.w.freeMemory, Urgent: signal != 0}
	if signal == abi.SIGTERM {
		n.Fatal = signal
	}
	return n
}

func (a *away) inquire() {
	a.h.soon(func() {
		e := stay.Inquired{Answered: !a.host.dead && a.w.now >= a.host.stalledUntil}
		e.HasGuest = e.Answered && slices.ContainsFunc(a.host.guests, func(g *guest) bool { return g.shadow.p == a.p })
		if a.hasRun() && a.w.now < a.host.startedAt+time.Second && a.deniedSince == 0 { // it has not found its guests yet
			e.HasGuest = false
		}
		a.h.after(a.w.upTo(time.Second), func() { a.note(e) })
	})
}

// spill frees the pages of a copy that is on disk.
func (a *away) spill() {
	if a.accepts(stay.HidePages{}) || a.accepts(stay.DropPages{}) {
		a.h.soon(a.free)
	}
}

func (a *away) free() {
	if a.isStopped() || a.w.fails() {
		a.note(stay.FreeingFailed{})
		return
	}
	takes := a.w.lag()
	if a.w.fails() { // a signal stops it halfway
		takes = a.w.healing() - a.w.now
	}
	if a.w.oneIn(4) {
		a.note(stay.FreeingEnded{})
	} else {
		a.h.after(takes, func() { a.note(stay.FreeingEnded{}) })
	}
	a.note(stay.FreeingBegan{})
}

func (a *away) takeOver(r *routine) {
	a.taking = true
	r.work()
	if !a.hasCopy || a.w.fails() {
		a.note(stay.TakeoverFailed{})
		return
	}
	a.spoiled, a.claimed = false, true
	if a.accepts(stay.Rebuilt{}) {
		r.work()
		a.restore(r)
	}
}

// restore lets the process run, and reports that a moment later.
func (a *away) restore(r *routine) {
	if a.p.ended {
		a.note(stay.ShadowEnded{Killed: a.p.killed})
		return
	}
	require(a.record.State == stay.StateParked && a.record.Alone, LawImage, "the next agent would not finish the return")
	a.run()
	r.work()
	e := stay.Restored{Regrows: a.promise != nil && a.dismissed && !a.over && !a.h.regrows[a.p] && a.w.oneIn(2)}
	if e.Regrows {
		a.regrow()
	}
	a.note(e)
}

// end ends the shadow.
func (a *away) end(killed bool) {
	if !a.p.ended {
		a.w.end(a.p, killed)
		a.h.after(a.p.zombieAt-a.w.now+a.w.lag(), func() { a.note(stay.ShadowEnded{Killed: killed}) })
	}
}

// serve handles the connection for the calls of g.
func (h *home) serve(r *routine, s *stream, g *guest) {
	defer s.close()
	if !s.gets(r, wire.Attach) {
		return
	}
	a := h.aways[g.shadow.p]
	if a == nil || a.shadow != g.shadow {
		s.say(wire.Kill)
		return
	}
	conn := a.grantLease(r, s)
	if conn == 0 {
		return
	}
	f := s.receive(r, silence)
	if f.kind == 0 {
		return
	}
	a.conns[conn] = s
	e := stay.Connect{Conn: conn, Stopped: a.isStopped()}
	a.wasStopped = a.wasStopped || e.Stopped
	if a.hasCopy && g.adopted && h.w.fails() {
		e.Doubt = "its host has lost count"
	}
	if a.accepts(e) {
		if a.signal != 0 {
			a.urge(a.signal)
		}
		for f.kind != 0 && a.accepts(stay.Heard{Conn: conn}) {
			if h.w.slowness > 0 {
				r.work()
			}
			a.handle(conn, f)
			f = s.receive(r, 4*silence)
		}
	}
	a.note(stay.Disconnected{Conn: conn})
}

// grantLease returns 0 unless it has sent the long lease.
func (a *away) grantLease(r *routine, s *stream) stay.Conn {
	h, began := a.h, a.w.now
	conn := h.newOrder(func(x stay.Answer) { a.checkAttach(x, began) })
	h.expect(silentAnyway, func() bool { return h.orders[conn] == nil }, "an attach has no answer")
	x := h.await(r, a.p, conn, stay.Attach{Conn: conn, Host: a.host.name, Epoch: a.epoch})
	if x.Err == stay.ErrDismissed || x.Err == stay.ErrNotAway {
		s.say(wire.Kill)
	}
	if x.Err != nil {
		return 0
	}
	s.send(frame{kind: wire.Attached, answer: x})
	if !x.Short {
		return conn
	}
	f := s.receive(r, silence)
	if f.kind != wire.Lease {
		return 0
	}
	o := h.newOrder(func(x stay.Answer) { a.checkLongLease(x, conn) })
	x = h.await(r, a.p, o, stay.AskLongLease{Order: o, Conn: conn})
	if x.Err != nil {
		return 0
	}
	s.send(frame{kind: wire.Grant, at: f.at, answer: x})
	return conn
}

func (a *away) handle(conn stay.Conn, f frame) {
	s := a.conns[conn]
	switch f.kind {
	case wire.Lease:
		if a.accepts(stay.Renew{Conn: conn}) {
			s.send(frame{kind: wire.Grant, at: f.at})
		}
	case wire.Usage:
		a.signal = 0
	case wire.AskTurn:
		need := budget.ForSafety
		if f.flag {
			need = budget.ForCall
		}
		a.note(stay.WantTurn{Conn: conn, Need: need})
	case wire.Copy:
		if a.accepts(stay.CopyArrives{Conn: conn}) {
			a.copiedAt = a.w.now
			a.uncopied = a.signal
		}
		a.note(stay.CopyFrame{LinkTime: a.w.upTo(300 * time.Millisecond)})
	case wire.Final:
		a.note(stay.CopyFrame{Last: true})
		a.h.soon(a.applyCopy)
	case wire.Died:
		if a.hasCopy && f.status == abi.SIGKILL {
			a.note(stay.WantTakeover{Why: "its guest was killed"})
		} else if a.serving == conn {
			a.end(false)
		}
	}
}

// applyCopy writes a new copy into the shadow. That fails as soon as the shadow begins to free its memory.
func (a *away) applyCopy() {
	fails := a.p.ended || a.w.fails() && a.w.oneIn(20)
	if fails && a.isPlainlyAway() && a.accepts(stay.WriteFailed{Why: "It could not be stored.", Shadow: a.w.lifeOf(a.p)}) {
		a.hasCopy = false
	}
}
