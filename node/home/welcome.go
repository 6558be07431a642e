package home

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"mosix/homeproxy/homeend"
	"mosix/homeproxy/shadow"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/region"
	"mosix/internal/wire"
	"mosix/migrator/pages"
	"mosix/migrator/thaw"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/node/metrics"
)

// This file has home's side of a homecoming.

// Welcome handles the homecoming of a guest, or of a family.
func (h *Home) Welcome(from id.Node, s *ferry.Stream, offer ferry.Offer) {
	all, release, err := h.beginReturn(from, offer)
	var refused *ferry.RefusedError
	if errors.As(err, &refused) {
		h.Log.Debug("homecoming refused", "process", offer.Process, "from", from, "err", err)
		_ = s.Send(wire.Refuse, offer.Epoch, wire.Encode(wire.RefuseBody{Refusals: refused.Refusals})) // the host notices a broken connection
		return
	}
	if err != nil {
		h.Log.Warn("homecoming refused: the process is not away on that host, or is already moving", "process", offer.Process, "from", from, "err", err)
		_ = s.Send(wire.Refuse, offer.Epoch, nil)
		return
	}
	defer release()
	var family []ferry.Returning
	var records []*record
	for _, a := range all {
		records = append(records, a.r)
		a.setArriving(s)
		defer a.setArriving(nil)
		defer a.copies.bar()()
		r := a.returning()
		freeing := r.Store != nil && a.memory.Load() == memoryGoing
		r.Complete = func(f *image.Family, shelf *pages.Shelf) error {
			if freeing { // it could free pages that have come home
				return errors.New("its shadow is still freeing memory")
			}
			return a.complete(f, shelf, offer.Protected)
		}
		family = append(family, r)
	}
	meter, unfollow := h.follow(records...)
	defer unfollow()
	f, stats, err := ferry.Welcome(h.Env, s, offer, meter, family, func() bool { return claimAll(all) })
	for i, a := range all {
		a.settled(err)
		r := a.r
		m := api.Move{PID: r.id.PID, Home: h.Node, From: from, To: h.Node, Cause: offer.Cause, Call: a.callOf(offer), Strategy: stats.Strategy, Epoch: offer.Epoch,
			FreezeMS: api.Milliseconds(stats.Freeze), TotalMS: api.Milliseconds(stats.Total), Bytes: stats.Bytes, Rounds: stats.Rounds, Result: api.ResultMoved}
		if f == nil {
			m.Result, m.Error = api.ResultFailed, err.Error()
			h.Log.Warn("a homecoming has failed: the guest continues on its host", "process", r.id, "from", from, "err", err)
			h.moved(r, m, "home", stats)
			continue
		}
		if err != nil && isEnding(r.id) { // as by the limit of its control group
			m.Result, m.Error = api.ResultFailed, "it has ended on its way home"
			h.moved(r, m, metrics.Home, stats)
			h.markEnded(a)
			continue
		}
		a.arrived(m, &f.Members[i], stats)
		h.Log.Info("came home", "process", r.id, "from", from, "cause", offer.Cause, "freeze", stats.Freeze, "bytes", stats.Bytes)
	}
}

// returning describes the shadow for a homecoming or a takeover.
func (a *away) returning() ferry.Returning {
	r := ferry.Returning{Process: a.r.id, Region: a.region, Numbers: a.numbers, Filters: a.filters, Clear: a.areasToClear(), Fixed: a.fixed(), Beside: a.beside, Room: a.room, Keep: a.shadow().KeepSignal,
		Quiet: a.quiet, Resume: a.reopen, Follower: a.follower, Kin: kinOf{a}}
	r.Withheld = func() []region.Signal { return a.shadow().Signals((*homeend.Machine).Withheld) }
	if a.copies.valid() {
		r.Clear, r.Store = nil, a.copies.store
	}
	return r
}

// arrived records the move m, after which the process runs at home from the image p.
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
	h.markHome(a)
	h.Spawn(func() { h.keepCPULimit(r) })
}

// beginReturn finds the processes named in a homecoming offer, and begins their trips.
// release ends them.
func (h *Home) beginReturn(from id.Node, offer ferry.Offer) (all []*away, release func(), err error) {
	var undo []func()
	free := func() {
		for _, f := range slices.Backward(undo) {
			f()
		}
	}
	defer func() {
		if err != nil {
			free()
		}
	}()
	for _, p := range offer.Family() {
		a := h.find(p)
		if a == nil || a.where != from || offer.Epoch <= a.epoch {
			return nil, nil, fmt.Errorf("%v is not away on %s, or the offer has an old epoch", p, from)
		}
		r := a.r
		if h.beginTrip(r) != nil {
			return nil, nil, fmt.Errorf("%v is already being moved", p)
		}
		undo = append(undo, func() { h.endTrip(r) })
		done, ok := a.use()
		if !ok {
			return nil, nil, fmt.Errorf("%v is no longer away", p)
		}
		undo = append(undo, done)
		if a.doom("") != "" || offer.Protected && !a.copies.valid() {
			return nil, nil, fmt.Errorf("%v continues from its copy, or has just lost it", p)
		}
		if a.shadow().IsFrozen() {
			return nil, nil, fmt.Errorf("the control group of %v is frozen", p)
		}
		done, err = a.reserveHomecoming(offer)
		if err != nil {
			return nil, nil, err
		}
		undo = append(undo, done)
		if offer.Cause == api.CauseOwner && a.copies.valid() {
			h.turns.countEvictions(1)
			undo = append(undo, func() { h.turns.countEvictions(-1) })
		}
		h.setMoving(r, true)
		all = append(all, a)
	}
	return all, free, nil
}

// room maps areas in the shadow before their memory comes home. If that fails, the areas are mapped
// later, while the guest is frozen.
func (a *away) room(as []image.Area) {
	calls, err := thaw.Ahead(int(a.r.id.PID), a.region, as)
	if err != nil {
		return
	}
	done := make(chan struct{})
	if err := a.shadow().Do(calls, func() { close(done) }); err != nil {
		a.h.Log.Debug("cannot map areas in the shadow before the guest is frozen", "process", a.r.id, "err", err)
		return
	}
	select {
	case <-done:
	case <-time.After(time.Second): // the shadow may just have been stopped by a signal
	}
}

// beside calls f with Shadow.mu held, to write returning memory into the shadow while the guest
// still runs. The guest's calls use the pages in busy, so f must not write them.
func (a *away) beside(f func(busy []mem.Range)) { a.shadow().Beside(f) }

// quiet closes the connection and the shadow after the guest's final image has arrived.
func (a *away) quiet() {
	a.h.beginLanding(a.r)
	a.mu.Lock()
	a.homing = make(chan struct{})
	a.claim.Final()
	conn, sh := a.conn, a.sh
	a.conn = nil
	a.mu.Unlock()
	conn.close()
	sh.Close()
}

// settled wakes goroutines that wait for the end of a homecoming. err is its error.
func (a *away) settled(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.failure = err; err != nil {
		a.noteFailureLocked(err)
		if a.copies.valid() { // spill may free it again
			a.memory.CompareAndSwap(memoryKept, memoryHeld)
		}
	}
	if a.claim.Settled(); a.homing != nil {
		close(a.homing)
		a.homing = nil
	}
}

// noteFailureLocked tells recall that a homecoming has failed.
func (a *away) noteFailureLocked(err error) {
	a.failure, a.failed = err, time.Now()
	a.failures++
	a.wakeLocked()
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
		a.h.Spawn(func() { a.h.markEnded(a) })
		return
	}
	if err != nil {
		a.h.Log.Error("cannot reopen the shadow after a failed homecoming", "process", a.r.id, "err", err)
		return
	}
	if err := a.attend(sh); err != nil {
		a.h.Log.Error("cannot read the copy of a process again", "process", a.r.id, "err", err)
		a.h.Spawn(func() { a.unprotect("Its copy is damaged.") })
	}
	a.shadow().Step(func(old *homeend.Machine) { sh.Step(func(m *homeend.Machine) { m.Inherit(old) }) })
	sh.Inherit(&a.shadow().Copies)
	sh.WasUnwatched()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sh = sh
}
