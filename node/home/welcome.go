package home

import (
	"errors"
	"log/slog"
	"slices"

	"mosix/homeproxy/homeend"
	"mosix/homeproxy/shadow"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/wire"
	"mosix/migrator/stay"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/node/metrics"
)

// This file has home's side of a homecoming.

// Welcome handles the homecoming of a guest, or of a family.
func (h *Home) Welcome(from id.Node, s *ferry.Stream, offer ferry.Offer) {
	var all []*away
	for _, p := range offer.Family() {
		a := h.find(p)
		if a == nil {
			h.refuseOffer(from, s, offer, stay.ErrNotAway)
			return
		}
		done, ok := a.use()
		if !ok {
			h.refuseOffer(from, s, offer, stay.ErrNotAway)
			return
		}
		defer done()
		all = append(all, a)
	}
	order, answer := h.newOrder()
	defer h.keepOffer(order, s)()
	h.note(offer.Process, stay.Offer{
		Order:     order,
		Host:      from,
		Epoch:     offer.Epoch,
		Others:    offer.Others,
		NeedsCopy: offer.Protected,
		Freezer:   slices.ContainsFunc(all, func(a *away) bool { return a.shadow().IsFrozen() }),
		Need:      all[0].needOfHomecoming(offer),
		ForCall:   offer.Cause == api.CauseComeHome,
		ForOwner:  offer.Cause == api.CauseOwner,
		Optional:  offer.Cause == api.CauseBalancer,
	})
	accepted := h.await(answer)
	if accepted.Err != nil {
		h.refuseOffer(from, s, offer, accepted.Err)
		return
	}
	if accepted.Overdraws {
		defer all[0].preferToOOMKiller()()
	}
	move := h.receive(s, offer, all, accepted)
	var restored []*away
	for i, a := range all {
		if a.recordHomecoming(offer, move, i) {
			restored = append(restored, a)
		}
	}
	h.noteRestored(stay.Restored{}, restored...)
	for _, a := range all {
		if move.Image == nil {
			a.note(stay.HomecomingFailed{Offer: order, Err: move.Err})
		}
	}
}

// keepOffer lets BreakOff find the stream of an order, until done is called.
func (h *Home) keepOffer(order stay.Order, s *ferry.Stream) (done func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.offers[order] = s
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.offers, order)
	}
}

func (h *Home) refuseOffer(from id.Node, s *ferry.Stream, offer ferry.Offer, why error) {
	var payload []byte
	level := slog.LevelWarn
	if short, ok := errors.AsType[*stay.Shortage](why); ok {
		payload = wire.Encode(wire.RefuseBody{Refusals: h.lacksMemory(from, short)})
		level = slog.LevelDebug
	}
	h.Log.Log(h.Context, level, "homecoming refused", "process", offer.Process, "from", from, "err", why)
	_ = s.Send(wire.Refuse, offer.Epoch, payload) // the host notices a broken connection
}

// receive makes the homecoming that the machine has accepted.
func (h *Home) receive(s *ferry.Stream, offer ferry.Offer, all []*away, accepted stay.Answer) *ferry.Passage {
	var family []ferry.Returning
	var records []*record
	for _, a := range all {
		a.copies.discard()
		r := a.returning(accepted.Protected)
		if slices.Contains(accepted.Members, a.r.id) {
			r.Clear = a.ownAreas()
		}
		family = append(family, r)
		records = append(records, a.r)
	}
	meter, unfollow := h.follow(records...)
	defer unfollow()
	move := ferry.Welcome(h.Env, s, offer, meter, family)
	for event := range move.Events {
		switch e := event.(type) {
		case ferry.ImageArrived:
			move.Object(all[e.Member].land(e, offer.Protected))
		case ferry.Stored:
			move.Object(all[0].step(stay.ImagesStored{}))
		case ferry.LeasesShortened:
			all[0].note(stay.LeasesShortened{})
		case ferry.CommitArrived:
			move.Object(all[0].step(stay.CommitArrived{}))
		case ferry.Resuming:
			*e.Follower = all[e.Member].follower()
		case ferry.Abandoned:
			all[e.Member].reopen(e.Image)
		}
	}
	return move
}

// land completes the copy, and closes the shadow. partial is for complete.
func (a *away) land(e ferry.ImageArrived, partial bool) error {
	if err := a.complete(e.Image, e.Shelf, partial); err != nil {
		return err
	}
	if err := a.step(stay.LastImage{}); err != nil {
		return err
	}
	a.shadow().Close()
	return nil
}

// recordHomecoming enters the result for a member into the history. It reports whether the member runs at home.
func (a *away) recordHomecoming(offer ferry.Offer, move *ferry.Passage, member int) bool {
	h, r := a.h, a.r
	stats := move.Stats
	m := api.Move{PID: r.id.PID, Home: h.Node, From: a.where, To: h.Node, Cause: offer.Cause, Call: a.callOf(offer), Reason: reasonOf(offer), Strategy: stats.Strategy, Epoch: offer.Epoch,
		FreezeMS: api.Milliseconds(stats.Freeze), TotalMS: api.Milliseconds(stats.Total), Bytes: stats.Bytes, Rounds: stats.Rounds, Result: api.ResultFailed}
	switch {
	case move.Image == nil:
		m.Error = move.Err.Error()
		h.Log.Warn("a homecoming has failed: the guest continues on its host", "process", r.id, "from", a.where, "err", move.Err)
		h.moved(r, m, metrics.Home, stats)
	case move.Err != nil && isEnding(r.id): // as by the limit of its control group
		m.Error = "it has ended on its way home"
		h.moved(r, m, metrics.Home, stats)
		a.noteEnded()
	default:
		m.Result = api.ResultMoved
		h.Log.Info("came home", "process", r.id, "from", a.where, "cause", offer.Cause, "freeze", stats.Freeze, "bytes", stats.Bytes)
		a.arrived(m, &move.Image.Members[member], stats)
	}
	return m.Result == api.ResultMoved
}

// returning describes the shadow for a homecoming or a takeover.
func (a *away) returning(fromCopy bool) ferry.Returning {
	r := ferry.Returning{Process: a.r.id, Region: a.region, Shadow: a.shadow(), Numbers: a.numbers, Filters: a.filters, Fixed: a.fixed(), Kin: kinOf{a}}
	if fromCopy {
		r.Store = a.copies.store
	}
	return r
}

// arrived records the move m, after which the process runs at home from the image p. noteRestored must follow.
func (a *away) arrived(m api.Move, p *image.Process, stats ferry.Stats) {
	h, r := a.h, a.r
	a.account(m.Cause, p, stats.Total)
	h.mu.Lock()
	r.Epoch = m.Epoch
	r.takeUsageLocked(p)
	h.mu.Unlock()
	if m.Cause != api.CauseTakeover {
		a.worked(p.Away)
	}
	h.moved(r, m, metrics.Home, stats)
}

// reopen opens the shadow again after a failed homecoming. last is the guest's last image, or nil
// if the image did not arrive.
func (a *away) reopen(last *image.Family) {
	if last != nil {
		f := *last
		f.Epoch = a.epoch
		a.mu.Lock()
		a.family = &f
		a.mu.Unlock()
	}
	sh, err := shadow.Open(int(a.r.id.PID), a.region, a.family, a.h.Log, a.h.Recorder("home", a.r.id, a.epoch))
	// The process ended while its shadow was closed. The host learns this when it attaches.
	if err != nil && isEnding(a.r.id) {
		a.h.Log.Info("a process has ended on the way home", "process", a.r.id, "err", err)
		a.noteEnded()
		return
	}
	if err != nil {
		a.h.Log.Error("cannot reopen the shadow after a failed homecoming", "process", a.r.id, "err", err)
		return
	}
	if err := a.attend(sh); err != nil {
		a.note(stay.CopyLost{Why: "Its copy is damaged."})
		err = errors.Join(err, a.copies.store.End()) // the next agent must not use it either
		a.h.Log.Error("cannot read the copy of a process again", "process", a.r.id, "err", err)
	}
	a.shadow().Step(func(old *homeend.Machine) { sh.Step(func(m *homeend.Machine) { m.Inherit(old) }) })
	sh.Inherit(&a.shadow().Copies)
	sh.WasUnwatched()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sh = sh
}
