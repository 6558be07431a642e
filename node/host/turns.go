package host

import (
	"time"

	"mosix/balancer/budget"
	"mosix/internal/id"
	"mosix/internal/wire"
	"mosix/migrator/period"
)

// takeTurn reports whether a copy for home may begin now. The caller calls done at its end. Copies that are not
// urgent travel to a home one at a time. Each needs a buffer of its size. And many streams on one link lose so
// many packets that some stall, which home takes for an outage.
func (h *Host) takeTurn(home id.Node, urgent bool) (done func(), ok bool) {
	if urgent {
		return func() {}, true
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.turns[home] {
		return nil, false
	}
	h.turns[home] = true
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.turns, home)
	}, true
}

const (
	// smallCopy is the link time up to which a copy needs no turn from its home.
	smallCopy = 20 * time.Millisecond
	// askAgain is the time after which a request is repeated. Home then sees whether the copy has become more urgent.
	askAgain = time.Second
)

// takeTurn reports whether the copy that is due may begin now. The caller calls done at its end. A home of
// release 0.4 grants no turns.
func (k *copier) takeTurn(p period.Schedule, now period.Moment, forced bool) (done func(), ok bool) {
	t := k.t
	granted := k.granted.Swap(false)
	if granted || now.Presses || p.Every > 0 || forced && !k.wouldCrowd(p, now) {
		k.endWait()
		return func() {}, true
	}
	if forced {
		k.askForCall()
		return nil, false
	}
	k.calls = time.Time{} // a signal has ended that call
	if time.Since(k.asked) < askAgain {
		return nil, false
	}
	k.asked = time.Time{}
	s := t.connection()
	if !p.InTurn || s == nil || s.Version() < wire.SinceTurns {
		return t.h.takeTurn(t.Guest.Process.Home, now.Waits != period.Nothing)
	}
	k.asked = time.Now()
	t.send(wire.AskTurn, nil)
	return nil, false
}

// wouldCrowd reports whether a forced copy needs a turn. Counting the written pages would slow down a burst of small copies.
func (k *copier) wouldCrowd(p period.Schedule, now period.Moment) bool {
	const fewFellows, littleWork, large = 3, 20 * time.Millisecond, 5 * smallCopy
	s := k.t.connection()
	if k.t.Bill().Fellows <= fewFellows || now.Work < littleWork || s == nil || s.Version() < wire.SinceTurns {
		return false
	}
	return !k.calls.IsZero() || budget.LinkTime(k.written(), p.Bandwidth) > large
}

// askForCall asks for the turn of a forced copy.
func (k *copier) askForCall() {
	if k.calls.IsZero() {
		k.calls = time.Now()
	} else if time.Since(k.asked) < askAgain {
		return
	}
	k.asked = time.Now()
	k.t.send(wire.AskTurn, []byte{1})
}

func (k *copier) endWait() {
	if !k.calls.IsZero() {
		k.t.Guest.AwaitedTurn(time.Since(k.calls))
	}
	k.asked, k.calls = time.Time{}, time.Time{}
}
