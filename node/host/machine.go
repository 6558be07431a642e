package host

import (
	"context"
	"errors"
	"fmt"
	"time"

	"mosix/homeproxy/hostend"
	"mosix/internal/kern"
	"mosix/internal/wire"
	"mosix/migrator/stay"
	"mosix/node/ferry"
)

// This file passes events to the machine of package stay, and performs its actions.

func uptime() stay.Time { return stay.Time(kern.Now(kern.ClockBoottime)) }

// step passes an event of the guest to the machine, and returns its refusal. The caller holds no lock.
func (t *Tenant) step(e stay.HostEvent) error {
	h := t.h
	var rest []func()
	h.mu.Lock()
	actions, err := h.machine.Step(t.number, e, uptime())
	for _, x := range actions {
		if answer, ok := x.Task.(stay.Answer); ok {
			h.orders[answer.Order] <- answer.Err
			delete(h.orders, answer.Order)
			continue
		}
		rest = append(rest, h.tenants[x.Guest].performLocked(x.Task))
	}
	h.mu.Unlock()
	if errors.As(err, new(*stay.ForbiddenError)) {
		h.Log.Error("the stay of a guest has broken its rules", "process", t.Guest.Process, "event", fmt.Sprintf("%T", e), "err", err)
	}
	for _, f := range rest {
		if f != nil {
			f()
		}
	}
	return err
}

// note is step for an event whose refusal changes nothing for the caller.
func (t *Tenant) note(e stay.HostEvent) {
	_ = t.step(e) // step logs a broken rule
}

func (t *Tenant) view() stay.GuestView {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	return t.h.machine.View(t.number)
}

// performLocked performs a task. It returns the part that must run without Host.mu, or nil.
func (t *Tenant) performLocked(task stay.HostTask) (rest func()) {
	switch x := task.(type) {
	case stay.Wake:
		time.AfterFunc(x.At-uptime(), func() { t.note(stay.Tick{}) })
	case stay.SetLease:
		t.Guest.SetDeadline(uint64(x.End))
	case stay.Use:
		t.conn.Store(t.dialed)
	case stay.HangUp:
		s := t.conn.Swap(nil)
		return func() { s.Close() }
	case stay.Reattach:
		ring(t.reattach)
	case stay.WakeCopier:
		ring(t.copier.wake)
	case stay.CancelCopy:
		t.cancelCopy(errors.New(x.Why))
	case stay.SendHome:
		t.queueHomecomingLocked(x)
	case stay.CancelMove:
		if x.Gentle {
			t.cancelMove(ferry.ErrCalledOff)
		} else {
			t.cancelMove(errKilled)
		}
	case stay.KillGuest:
		t.Guest.Abandon()
		t.h.Spawn(t.releaseMemory)
	case stay.Remove:
		t.unlistLocked()
		t.h.Spawn(t.remove)
	default:
		return func() { t.perform(task) }
	}
	return nil
}

// perform performs a task that may block, or takes Guest.mu.
func (t *Tenant) perform(task stay.HostTask) {
	switch x := task.(type) {
	case stay.StartCopies:
		t.Guest.Step(func(m *hostend.Machine) { m.Protect(nil) })
		t.rankForOOM()
		ring(t.copier.wake)
	case stay.StopCopies:
		t.rankForOOM()
		t.Guest.Step((*hostend.Machine).Unprotect)
		t.Guest.Copied(0, 0, 0)
		ring(t.copier.wake)
	case stay.AskTurn:
		var payload []byte
		if x.ForCall {
			payload = []byte{1}
		}
		t.send(wire.AskTurn, payload)
	case stay.CountWait:
		t.Guest.AwaitedTurn(x.For)
	case stay.ConfirmLease:
		t.h.Spawn(func() { t.send(wire.Lease, t.leaseBody()) }) // the reader of the connection must not wait
	case stay.SendDied:
		t.h.Spawn(func() { t.send(wire.Died, wire.Encode(wire.DiedBody{Status: uint32(x.Status), Used: t.Guest.Used()})) })
	case stay.WarnStatusLost:
		t.h.Log.Error("cannot tell home that a guest has ended: its exit status is lost", "process", t.Guest.Process, "status", x.Status)
	}
}

// ring wakes the goroutine that waits for bell, now or later.
func ring(bell chan<- struct{}) {
	select {
	case bell <- struct{}{}:
	default:
	}
}

// enter makes guests known to the machine, as one family.
func (h *Host) enter(family ...*Tenant) {
	var with stay.Guest
	for _, t := range family {
		h.mu.Lock()
		h.lastGuest++
		t.number = h.lastGuest
		h.tenants[t.number] = t
		h.mu.Unlock()
		t.note(stay.Arrive{Process: t.Guest.Process, With: with, LeaseEnd: stay.Time(t.Guest.Deadline()), Protected: t.copier.tracker != nil})
		with = t.number
	}
}

// order gives an order to the machine, and waits for the answer. The end of ctx cancels the order.
func (t *Tenant) order(ctx context.Context, o stay.GoHome) error {
	h := t.h
	answer := make(chan error, 1)
	h.mu.Lock()
	h.lastOrder++
	o.Order = h.lastOrder
	h.orders[o.Order] = answer
	h.mu.Unlock()
	t.note(o)
	defer context.AfterFunc(ctx, func() { t.note(stay.Cancel{Order: o.Order}) })()
	select {
	case err := <-answer:
		return err
	case <-h.Context.Done():
		return errors.New("the agent of its host is shutting down")
	}
}

// report passes on an event of package guest, which may hold Guest.mu, and may be ahead of register.
func (t *Tenant) report(f func()) {
	t.h.Spawn(func() {
		select {
		case <-t.registered:
			f()
		case <-t.h.Context.Done():
		}
	})
}
