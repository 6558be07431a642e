package stays

import (
	"errors"
	"slices"
	"strings"

	"mosix/internal/id"
	"mosix/internal/wire"
	"mosix/migrator"
	"mosix/migrator/stay"
)

// This file has both ends of both moves, like package ferry.

var errMove = errors.New("the move has failed")

// drive passes events to one end of a move, and returns the last action.
func (w *world) drive(end *migrator.End, events ...migrator.Event) (last migrator.Action) {
	for _, e := range events {
		var err error
		last, err = end.On(e, w.now)
		require(err == nil, LawAlone, "a move has an event out of order")
	}
	return last
}

// commit sends Commit for a parked source, and waits for the answer.
func (w *world) commit(r *routine, s *stream, end *migrator.End) {
	w.drive(end, migrator.EvCommit)
	if w.fails() {
		s.close()
	}
	if w.fails() { // only this connection stalls
		s.arrival = max(s.arrival, w.now+w.upTo(w.leases.Short))
		w.kernel.soon(w.strike)
	}
	s.say(wire.Commit)
	switch s.receive(r, w.leases.Short).kind {
	case wire.Running:
		w.drive(end, migrator.EvRunning)
	case wire.Abort:
		w.drive(end, migrator.EvAbort)
	default:
		w.drive(end, migrator.Lost)
	}
}

// leave moves p and its family to a host, if it can reserve them.
func (h *home) leave(r *routine, p *process, to *host) {
	family := slices.DeleteFunc(slices.Clone(h.w.processes), func(x *process) bool {
		return x.ended || x != p && !(x.inFamily && p.inFamily)
	})
	var rights []stay.Order
	for _, x := range family {
		o := h.reserve(r, x, stay.Reserve{For: stay.ToLeave})
		if o == 0 {
			break
		}
		rights = append(rights, o)
	}
	if len(rights) == len(family) && len(family) > 0 && h.outlastsChildren(r, p) {
		h.send(r, family, to)
	}
	for i, o := range rights {
		h.release(family[i], o)
	}
}

// outlastsChildren makes the attempts that fail because of short-lived children, which share the memory of p. It
// reports whether a further attempt follows.
func (h *home) outlastsChildren(r *routine, p *process) bool {
	const mostRepeats = 4
	w := h.w
	for earlier := 0; p.inFamily && w.fails(); earlier++ {
		child := &process{}
		if w.oneIn(2) {
			w.end(child, false)
		}
		r.work()
		e := stay.Attempt{Earlier: earlier, Relatives: stay.Relatives{stay.Alive, w.lifeOf(child)}, Changed: w.oneIn(3), Separable: w.oneIn(3)}
		sequel := e.Sequel()
		passing := child.ended || e.Changed
		require((sequel == stay.Repeat) == (passing && earlier < mostRepeats), LawNeedless, "a change of its family ends a move, or a move is repeated in vain")
		require((sequel == stay.RepeatAlone) == (!passing && e.Separable), LawNeedless, "a relative keeps a process at home, or is left behind")
		if sequel != stay.Repeat {
			return sequel == stay.RepeatAlone
		}
	}
	return true
}

func (h *home) send(r *routine, family []*process, to *host) {
	w := h.w
	epoch := id.Epoch(w.newOrder())
	shadows := make([]*shadow, len(family))
	for i, p := range family {
		s := &shadow{p: p, host: to, epoch: epoch, family: shadows, copiedAt: w.now, locks: w.oneIn(4)}
		s.record.State = stay.StateParked
		if len(family) > 1 {
			s.first = family[0].id
		} else {
			s.hasCopy = !w.oneIn(5)
		}
		shadows[i] = s
	}
	there, s := to.dial(nil)
	defer s.close()
	protected := shadows[0].hasCopy
	to.spawn(func(r *routine) { to.receive(r, there, shadows, protected) })
	if !s.gets(r, wire.Ready) {
		return
	}
	end := migrator.NewSource()
	w.drive(end, migrator.Accepted, migrator.Prepared, migrator.Froze, migrator.SentAll, migrator.EvReady, migrator.EvParked)
	var all []*away
	for _, x := range shadows {
		x.p.shadow = x
		all = append(all, h.begin(x, x.parked()))
	}
	r.work()
	if w.fails() {
		w.drive(end, migrator.Failed)
	} else {
		for _, a := range all {
			a.note(stay.Commit{})
		}
		w.commit(r, s, end)
	}
	for _, a := range all {
		if end.State == migrator.Stayed && a.accepts(stay.Unpark{}) {
			a.run()
		}
	}
	r.work()
}

// receive is the target of a move away from home.
func (h *host) receive(r *routine, s *stream, shadows []*shadow, protected bool) {
	defer s.close()
	w := h.w
	end := migrator.NewTarget(w.leases.Short)
	w.drive(end, migrator.Accepted, migrator.EvFinal, migrator.EvReady)
	deadline := w.now + w.leases.Short
	s.say(wire.Ready)
	if !s.gets(r, wire.Commit) {
		return
	}
	if w.fails() || w.drive(end, migrator.EvCommit) == migrator.Discard {
		s.say(wire.Abort)
		return
	}
	for _, x := range shadows {
		require(x.p.shadow == x || x.claimed, LawLease, "a guest starts although its process runs at home")
		x.guest = &guest{w: w, shadow: x, deadline: deadline}
		x.checkLease()
		h.guests = append(h.guests, x.guest)
		h.enter(x.guest, protected)
	}
	r.work()
	if w.fails() && w.oneIn(2) { // a member cannot start
		for _, x := range shadows {
			x.guest.tenant.note(stay.Dismiss{})
		}
		s.say(wire.Abort)
		return
	}
	s.say(wire.Running)
}

// departure is a homecoming on its host.
type departure struct {
	stay.SendHome
	members   []*tenant
	stream    *stream
	sender    *tenant
	order     *hostOrder
	protected bool // at its start
}

// sendHome performs SendHome.
func (t *tenant) sendHome(r *routine, d *departure) {
	end := migrator.NewSource()
	if t.park(r, d, end) {
		t.w.commit(r, d.stream, end)
	} else {
		t.w.drive(end, migrator.Failed)
	}
	d.stream.close()
	r.work()
	e := stay.MoveEnded{State: end.State}
	if end.State != migrator.Gone {
		e.Err = errMove
	}
	t.note(e)
}

// park makes a homecoming up to Commit, and reports whether that may follow.
func (t *tenant) park(r *routine, d *departure, end *migrator.End) bool {
	w, s, home := t.w, d.stream, t.w.home
	offer := stay.Offer{Host: t.h.name, Epoch: t.shadow.epoch + 1, NeedsCopy: t.protected, Optional: d.Optional}
	offer.ForOwner = d.AtOnce
	offer.ForCall = strings.HasPrefix(d.Cause, string(stay.Insist))
	for _, x := range d.members[1:] {
		offer.Others = append(offer.Others, x.shadow.p.id)
	}
	home.spawn(func(r *routine) { home.welcome(r, s.peer, offer, d.members) })
	s.say(wire.Offer)
	tell := func(e stay.HostEvent) bool {
		for _, x := range d.members {
			r.work()
			if !x.lives() || w.fails() && w.oneIn(3) {
				return false
			}
			x.note(e)
		}
		return true
	}
	if !s.gets(r, wire.Accept) || !tell(stay.Froze{}) || w.oneIn(4) && !tell(stay.Froze{}) || !tell(stay.ImageLeaves{}) {
		return false
	}
	s.say(wire.Final)
	if !s.gets(r, wire.Ready) || !tell(stay.ShortenLease{}) {
		return false
	}
	w.drive(end, migrator.Accepted, migrator.Prepared, migrator.Froze, migrator.SentAll, migrator.EvReady, migrator.EvParked)
	s.say(wire.Ping)
	return s.gets(r, wire.Ping)
}

// arrival is a homecoming at home.
type arrival struct {
	stay.Offer
	members   []*away
	stream    *stream
	accepted  bool
	overdraws bool
	evicts    bool
	brokenOff bool
	outdated  bool // a guest has attached after its last image
}

// welcome is the target of a homecoming.
func (h *home) welcome(r *routine, s *stream, offer stay.Offer, guests []*tenant) {
	defer s.close()
	if !s.gets(r, wire.Offer) {
		return
	}
	m := &arrival{Offer: offer, stream: s}
	for _, t := range guests {
		a := h.aways[t.shadow.p]
		if a == nil || a.shadow != t.shadow {
			return
		}
		m.members = append(m.members, a)
		m.Freezer = m.Freezer || h.w.now < a.frozenUntil
	}
	first := m.members[0]
	m.Need = first.need()
	m.Order = h.newOrder(m.judge())
	if h.await(r, first.p, m.Order, m.Offer).Err != nil {
		return
	}
	if m.land(r) {
		for _, a := range m.members {
			r.work()
			a.restore(r)
		}
		s.say(wire.Running)
		return
	}
	s.say(wire.Abort)
	for _, a := range m.members {
		r.work()
		a.note(stay.HomecomingFailed{Offer: m.Order, Err: errMove})
	}
}

// land reports whether the family may continue at home.
func (m *arrival) land(r *routine) bool {
	s, first := m.stream, m.members[0]
	s.say(wire.Accept)
	if !s.gets(r, wire.Final) {
		return false
	}
	for _, a := range m.members {
		if !a.accepts(stay.LastImage{}) {
			return false
		}
		r.work()
	}
	if first.w.fails() {
		return false
	}
	for _, a := range m.members {
		a.spoiled = false
	}
	first.note(stay.ImagesStored{})
	s.say(wire.Ready)
	if !s.gets(r, wire.Ping) {
		return false
	}
	first.note(stay.LeasesShortened{})
	s.say(wire.Ping)
	return s.gets(r, wire.Commit) && first.accepts(stay.CommitArrived{})
}
