package stays

import (
	"fmt"
	"slices"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/wire"
	"mosix/migrator/stay"
)

// host is a node with its present agent.
type host struct {
	*agent
	w             *world
	name          id.Node
	guests        []*guest // that its keepers list
	stalledUntil  stay.Time
	suspectedFrom stay.Time // when gossip notices the stall

	m         *stay.Host
	startedAt stay.Time
	tenants   map[stay.Guest]*tenant
}

// guest has all that outlives the host's agent.
type guest struct {
	w            *world
	shadow       *shadow
	tenant       *tenant
	deadline     stay.Time // of its keeper
	status       int       // 0 until it ends by itself, or is killed
	adopted      bool
	stalledUntil stay.Time
}

// tenant is what the agent has for one guest.
type tenant struct {
	*guest
	guestFacts
	h       *host
	owner   *agent
	number  stay.Guest
	dialed  *stream
	conn    *stream  // carries its calls, or is nil
	resting *routine // waits for Reattach
	alarm   stay.Time
	due     *stay.CopyDue // the copy that it needs, or nil
}

func (g *guest) lives() bool    { return g != nil && g.status == 0 && g.w.now < g.deadline }
func (g *guest) isServed() bool { return !g.tenant.owner.dead && !g.tenant.removed }

func (h *host) seemsAlive() bool {
	return !h.dead && (h.w.now >= h.stalledUntil-2*time.Second || h.w.now < h.suspectedFrom)
}

// start starts an agent, which adopts the living guests.
func (h *host) start() {
	h.agent = &agent{w: h.w}
	h.startedAt = h.w.now
	h.m = stay.NewHost(h.w.leases)
	h.tenants = map[stay.Guest]*tenant{}
	h.guests = slices.DeleteFunc(h.guests, func(g *guest) bool { return !g.lives() })
	for _, g := range h.guests {
		g.adopted = true
		h.enter(g, false)
	}
}

func (h *host) enter(g *guest, protected bool) {
	t := &tenant{guest: g, h: h, owner: h.agent, number: stay.Guest(h.w.newOrder())}
	t.protected = protected
	e := stay.Arrive{Process: g.shadow.p.id, LeaseEnd: g.deadline, Protected: protected}
	for _, relative := range t.relatives() {
		e.With = relative.number
	}
	g.tenant = t
	h.tenants[t.number] = t
	t.note(e)
	h.spawn(t.serve)
	t.renew()
	t.planCopy()
}

// relatives lists the guests of its family that are not gone, with t itself.
func (t *tenant) relatives() (all []*tenant) {
	for _, s := range t.shadow.family {
		if s.guest != nil && s.guest.tenant != nil && s.guest.isServed() && !s.guest.tenant.gone {
			all = append(all, s.guest.tenant)
		}
	}
	return all
}

func (t *tenant) step(e stay.HostEvent) error {
	h, w := t.h, t.w
	before := h.m.View(t.number).Phase
	actions, err := h.m.Step(t.number, e, w.now)
	after := h.m.View(t.number).Phase
	if w.Trace != nil {
		text := fmt.Sprintf("%s %d (guest %d) %T%v: %v, %s", h.name, t.shadow.p.id.PID, t.number, e, e, err, after)
		for _, x := range actions {
			text += fmt.Sprintf("; %d %T%v", x.Guest, x.Task, x.Task)
		}
		w.log(text)
	}
	w.noteStep(before, after, err)
	t.checkEvent(e, err == nil)
	for _, x := range actions {
		h.tenants[x.Guest].checkTask(x.Task)
		h.tenants[x.Guest].perform(x.Task)
	}
	t.checkOutcome()
	return err
}

func (t *tenant) accepts(e stay.HostEvent) bool { return t.step(e) == nil }
func (t *tenant) note(e stay.HostEvent)         { t.accepts(e) }

func (t *tenant) perform(task stay.HostTask) {
	h := t.h
	switch x := task.(type) {
	case stay.Wake:
		t.alarm = x.At
		h.after(x.At-t.w.now, func() {
			if t.alarm == x.At {
				t.note(stay.Tick{})
			}
		})
	case stay.SetLease:
		if t.w.now >= t.deadline {
			t.expire()
		}
		t.deadline = x.End
		t.shadow.checkLease()
	case stay.Use:
		t.conn = t.dialed
	case stay.HangUp:
		h.soon(t.conn.close)
		t.conn = nil
	case stay.Reattach:
		if t.resting != nil {
			t.resting.wakeAfter(0)
		}
	case stay.WakeCopier:
		h.soon(t.tryCopy)
	case stay.SendHome:
		d := t.departure
		d.stream, _ = h.dial(nil)
		h.spawn(func(r *routine) { t.sendHome(r, d) })
	case stay.CancelMove:
		if !x.Gentle || !t.frozen {
			t.departure.stream.close()
		}
	case stay.KillGuest:
		t.end(abi.SIGKILL)
	case stay.Remove:
		t.status = abi.SIGKILL
		h.soon(t.remove)
	case stay.AskTurn:
		t.conn.send(frame{kind: wire.AskTurn, flag: x.ForCall})
	case stay.ConfirmLease:
		t.askLease(t.conn)
	case stay.SendDied:
		t.conn.send(frame{kind: wire.Died, status: x.Status})
	}
}

func (t *tenant) end(status int) {
	if t.lives() {
		t.status = status
		t.h.soon(func() { t.note(stay.Died{Status: status}) })
	}
}

// expire reports that the keeper has killed the guest.
func (t *tenant) expire() {
	if t.status == 0 {
		require(t.w.faulty, LawNeedless, "a lease ends in a run without faults")
		t.status = abi.SIGKILL
		t.h.soon(func() { t.note(stay.Dismiss{}) })
	}
}

func (t *tenant) remove() {
	if t.copying || t.departure != nil {
		t.h.after(200*time.Millisecond, t.remove)
		return
	}
	t.h.guests = slices.DeleteFunc(t.h.guests, func(g *guest) bool { return g == t.guest })
	t.note(stay.Removed{})
}

func (t *tenant) askLease(s *stream) { s.send(frame{kind: wire.Lease, at: t.w.now}) }

func (t *tenant) renew() {
	if t.gone {
		return
	}
	if t.w.now >= t.deadline {
		t.expire()
	}
	if t.conn != nil {
		t.askLease(t.conn)
	}
	t.h.after(2*time.Second, t.renew)
}

// serve keeps a connection with home.
func (t *tenant) serve(r *routine) {
	for {
		r.work()
		switch t.step(stay.BeginAttach{}) {
		case nil:
			t.attach(r)
		case stay.ErrDismissed:
			return
		case stay.ErrOnItsWay:
			t.resting = r
			r.block()
			t.resting = nil
			continue
		}
		r.sleep(t.w.upTo(600 * time.Millisecond))
	}
}

func (t *tenant) attach(r *routine) {
	home := t.w.home
	if home.dead {
		return
	}
	s, there := t.h.dial(t.guest)
	t.dialed = s
	home.spawn(func(r *routine) { home.serve(r, there, t.guest) })
	if t.getLease(r, s) {
		for f := s.receive(r, 2*silence); f.kind != 0; f = s.receive(r, 2*silence) {
			t.handle(s, f)
		}
	}
	t.note(stay.Detached{})
	s.close()
}

func (t *tenant) getLease(r *routine, s *stream) bool {
	at := t.w.now
	s.say(wire.Attach)
	f := s.receive(r, silence)
	if f.kind == wire.Kill {
		t.note(stay.Dismiss{})
	}
	if f.kind != wire.Attached {
		return false
	}
	t.note(stay.Protection{On: f.answer.Protected})
	if !t.accepts(stay.Leased{End: at + f.answer.Lease, Short: f.answer.Short}) {
		return false
	}
	if f.answer.Short {
		t.askLease(s)
		f = s.receive(r, silence)
		long := stay.Leased{End: f.at + f.answer.Lease}
		for _, p := range f.answer.Members {
			long.Family = append(long.Family, p.PID)
		}
		if f.kind != wire.Grant || !t.accepts(long) {
			return false
		}
	}
	t.askLease(s)
	r.work()
	return t.accepts(stay.Attached{})
}

func (t *tenant) handle(s *stream, f frame) {
	switch f.kind {
	case wire.Grant:
		t.note(stay.Renewed{Asked: f.at, Lease: t.w.leases.Long})
	case wire.Signal:
		s.say(wire.Usage)
	case wire.Turn:
		t.note(stay.TurnGranted{})
	case wire.Unprotect:
		t.note(stay.Protection{})
	case wire.Recall:
		t.h.soon(func() { t.goHome(stay.GoHome{Effort: stay.Once, Optional: f.flag}, false) })
	case wire.Kill:
		t.note(stay.Dismiss{})
	}
}

// planCopy lets copies become due, and asks again for one that was refused.
func (t *tenant) planCopy() {
	w := t.w
	if t.gone || len(t.shadow.family) > 1 || t.due == nil && w.copyRate == 0 {
		return
	}
	pause := w.copyRate
	if t.due != nil {
		pause = time.Second / 2
	}
	t.h.after(w.upTo(2*pause), func() {
		if w.copyRate != 0 && (t.due == nil || w.oneIn(3)) {
			t.due = &stay.CopyDue{Presses: w.oneIn(8), ForCall: w.oneIn(3), Output: w.oneIn(3), Large: w.oneIn(2)}
		}
		t.tryCopy()
		t.planCopy()
	})
}

func (t *tenant) tryCopy() {
	if t.due == nil {
		return
	}
	began := t.accepts(*t.due)
	if began || !t.protected {
		t.due = nil
	}
	if !began {
		return
	}
	s := t.dialed
	s.say(wire.Copy)
	t.h.after(t.w.upTo(time.Second), func() {
		if !t.copyCancelled {
			s.say(wire.Final)
		}
		t.note(stay.CopyEnded{})
	})
}

func (t *tenant) drawOrder() {
	efforts := []stay.Effort{stay.Once, stay.Next, stay.Insist}
	t.goHome(stay.GoHome{Effort: efforts[t.w.random.IntN(len(efforts))], Optional: t.w.oneIn(4)}, t.w.oneIn(3))
}

// goHome gives an order. With limited, it cancels the order after a while.
func (t *tenant) goHome(e stay.GoHome, limited bool) {
	e.Order = t.w.newOrder()
	e.Cause = fmt.Sprint(e.Effort, " ", e.Order)
	t.note(e)
	if limited {
		t.h.after(t.w.span()/4, func() { t.note(stay.Cancel{Order: e.Order}) })
	}
}
