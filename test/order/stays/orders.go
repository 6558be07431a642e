package stays

import (
	"fmt"
	"slices"
	"time"

	"mosix/migrator/stay"
)

// This file gives orders to home, and checks their answers.

const (
	landingTime = 3 * time.Second
	recallAgain = 3 * time.Second
	recallPause = 200 * time.Millisecond
	recallTime  = time.Minute
)

// migrate is the command.
func (h *home) migrate(p *process) {
	w, began := h.w, h.w.now
	to := w.hosts[w.random.IntN(2)]
	e := stay.Migrate{To: to.name, Patient: !w.oneIn(4)}
	if w.oneIn(3) {
		e.To = homeNode
	}
	e.Order = h.newOrder(func(x stay.Answer) {
		h.checkMigrate(p, e, x, w.now-began)
		if x.Err != nil || p.ended {
			return
		}
		h.soon(func() {
			h.recall(p, stay.Recall{Limited: true})
			if e.To != homeNode {
				h.spawn(func(r *routine) { h.leave(r, p, to) })
			}
		})
	})
	h.note(p, e)
	answered := func() bool { return h.orders[e.Order] == nil }
	require(answered() || e.Patient && h.aways[p].landsFor(e), LawNeedless, "migrate waits")
	h.expect(landingTime, answered, "migrate has no answer")
}

// landsFor reports whether the process is about to run at home, so that the answer to e could soon be false.
func (a *away) landsFor(e stay.Migrate) bool {
	return a != nil && (a.landed || a.restoring || a.dismissed && !a.ending && e.To == a.host.name)
}

func (h *home) checkMigrate(p *process, e stay.Migrate, x stay.Answer, waited time.Duration) {
	a, where := h.aways[p], homeNode
	if a != nil {
		where = a.host.name
	}
	var want error
	switch {
	case a == nil && p.endTold:
		want = stay.ErrKilled
	case a.landsFor(e):
		require(!e.Patient || waited >= landingTime, LawAnswer, "migrate does not wait for a process that lands")
		want = stay.ErrMoving
	case e.To == where:
		want = stay.ErrAlreadyThere
	case h.isMoving(p):
		want = stay.ErrMoving
	}
	require(x.Err == want && x.Host == where, LawAnswer, "migrate gets a false answer")
}

func (h *home) isMoving(p *process) bool {
	a, purpose := h.aways[p], h.reserved[p].For
	return a != nil && a.arrival != nil || purpose == stay.ToLeave || purpose == stay.ToKeep
}

// keep reserves p for a while.
func (h *home) keep(p *process) {
	e := stay.Reserve{For: stay.ToKeep, Patient: !h.w.oneIn(3)}
	if h.w.oneIn(2) {
		e.For = stay.ToInspect
	}
	h.spawn(func(r *routine) {
		o := h.reserve(r, p, e)
		if o != 0 {
			r.sleep(h.w.span() / 6)
			h.release(p, o)
		}
	})
}

// reserve returns 0 if it is refused.
func (h *home) reserve(r *routine, p *process, e stay.Reserve) stay.Order {
	if p.ended {
		return 0
	}
	cancelled := false
	e.Order = h.newOrder(func(x stay.Answer) {
		var want error
		switch {
		case cancelled:
			want = stay.ErrCancelled
		case p.endTold && h.aways[p] == nil:
			want = stay.ErrKilled
		case h.reserved[p].Order != 0:
			require(!e.Patient, LawAnswer, "a patient reservation does not wait")
			want = stay.ErrMoving
		case h.aways[p] != nil:
			want = stay.ErrAway
		default:
			h.reserved[p] = e
		}
		require(x.Err == want, LawAnswer, "a reservation gets a false answer")
	})
	answered := func() bool { return h.orders[e.Order] == nil }
	h.after(h.w.span(), func() {
		require(answered() || e.Patient && h.reserved[p].Order != 0, LawNeedless, "a reservation waits")
		cancelled = true
		h.note(p, stay.Cancel{Order: e.Order})
		require(answered(), LawAnswer, "a cancelled reservation waits")
	})
	if h.await(r, p, e.Order, e).Err != nil {
		return 0
	}
	return e.Order
}

func (h *home) release(p *process, o stay.Order) {
	delete(h.reserved, p)
	if a, ok := h.aways[p]; ok {
		a.mustLook = true
	}
	h.note(p, stay.Release{Order: o})
	if h.w.oneIn(4) { // must not release the next reservation
		h.note(p, stay.Release{Order: o})
	}
}

// recall is a Recall without an answer.
type recall struct {
	stay.Recall
	began       stay.Time
	sentAt      stay.Time
	sentOn      stay.Conn
	failed      bool // a homecoming has failed since
	cancelled   bool
	interrupted bool
}

func (h *home) drawRecall(p *process) {
	w := h.w
	r := h.recall(p, stay.Recall{Optional: w.oneIn(3), Limited: w.oneIn(2), Patient: w.oneIn(2)})
	h.after(w.span(), func() {
		switch w.random.IntN(4) {
		case 0:
			r.cancelled = true
			h.note(p, stay.Cancel{Order: r.Order})
		case 1:
			r.interrupted = true
			h.note(p, stay.Interrupt{Order: r.Order})
		}
	})
}

func (h *home) recall(p *process, e stay.Recall) *recall {
	a := h.aways[p]
	r := &recall{Recall: e, began: h.w.now}
	r.Order = h.newOrder(func(x stay.Answer) {
		switch {
		case a == nil, a.over && !(a.endKnown && p.killed):
			require(x.Err == nil, LawAnswer, "a recall fails although the stay is over")
		case a.over:
			require(x.Err == stay.ErrKilled, LawAnswer, "a recall does not say that the process was killed")
		default:
			want := a.whyFails(r)
			require(want != nil && x.Err != nil && x.Err.Error() == want.Error(), LawAnswer, "a recall gets a false answer")
			require(x.Host == a.host.name && (x.Failure != nil) == (a.failedAt != 0), LawAnswer, "a recall lacks the reason of its failure")
			a.recalls = slices.DeleteFunc(a.recalls, func(x *recall) bool { return x == r })
		}
	})
	r.Cause = fmt.Sprint(r.Order)
	if a != nil {
		a.recalls = append(a.recalls, r)
		a.checkRecallsAfter(recallAgain)
		a.checkRecallsAfter(recallTime)
	}
	h.note(p, r.Recall)
	return r
}

// whyFails returns the error that r must get now, or nil.
func (a *away) whyFails(r *recall) error {
	waited, failed := a.w.now-r.began, r.failed
	switch {
	case r.cancelled:
		return stay.ErrCancelled
	case a.arrival != nil || a.restoring:
	case a.hasOutage() && !r.Patient:
		return &stay.Outage{Host: a.host.name}
	case r.interrupted && (failed || waited >= recallAgain):
		return stay.ErrInterrupted
	case r.Optional && failed:
		return stay.ErrGivenUp
	case r.Limited && waited >= recallTime:
		return stay.ErrTooLate
	}
	return nil
}

// needsFrame reports whether the host would heed a Recall frame for r, and has no recent one.
func (a *away) needsFrame(r *recall) bool {
	recent := r.sentOn == a.serving && a.w.now < r.sentAt+recallAgain
	return a.serving != 0 && a.isFree() && !recent && a.w.now >= a.failedAt+recallPause
}

func (a *away) checkRecallFrame(x stay.SendRecall) {
	r := a.recalls[slices.IndexFunc(a.recalls, func(r *recall) bool { return r.Cause == x.Cause })]
	require(a.needsFrame(r) && x.Conn == a.serving && x.Optional == r.Optional, LawNeedless, "home sends a useless Recall frame")
	r.sentOn, r.sentAt = x.Conn, a.w.now
	a.checkRecallsAfter(recallAgain)
}

// pursuesRecalls reports whether home has done all that it can for the recalls.
func (a *away) pursuesRecalls() bool {
	return a.over || !slices.ContainsFunc(a.recalls, func(r *recall) bool { return a.whyFails(r) != nil || a.needsFrame(r) })
}

func (a *away) checkRecallsAfter(d time.Duration) {
	a.h.expect(d, a.pursuesRecalls, "no timer wakes a recall")
}
