package home

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/wire"
	"mosix/migrator/stay"
)

// This file passes events to the machine of package stay, and performs its actions.

func uptime() stay.Time { return stay.Time(kern.Now(kern.ClockBoottime)) }

// timeOf returns the time of day for a time of the machine.
func timeOf(t stay.Time) time.Time { return time.Now().Add(t - uptime()) }

// stepLocked passes an event to the machine, and returns its refusal. The caller holds Home.mu.
func (h *Home) stepLocked(p id.Process, e stay.HomeEvent) error {
	actions, err := h.machine.Step(p, e, uptime())
	for _, action := range actions {
		switch x := action.Task.(type) {
		case stay.Answer:
			h.orders[x.Order] <- x
			delete(h.orders, x.Order)
		case stay.WakeTurns:
			time.AfterFunc(x.At-uptime(), func() { h.note(id.Process{}, stay.TurnTick{}) })
		default:
			h.records[action.Process].away.performLocked(x)
		}
	}
	if _, ok := errors.AsType[*stay.ForbiddenError](err); ok {
		h.Log.Error("the stay of a process has broken its rules", "process", p, "event", fmt.Sprintf("%T", e), "err", err)
	}
	return err
}

// note passes on an event that belongs to no particular stay.
func (h *Home) note(p id.Process, e stay.HomeEvent) {
	h.mu.Lock()
	defer h.mu.Unlock()
	_ = h.stepLocked(p, e) // it logs a broken rule
}

// step passes on an event of this stay, and returns its refusal. Shadow.mu may be held.
func (a *away) step(e stay.HomeEvent) error {
	a.h.mu.Lock()
	defer a.h.mu.Unlock()
	if a.r.away != a {
		return stay.ErrNotAway
	}
	return a.h.stepLocked(a.r.id, e)
}

// note is step for an event whose refusal changes nothing for the caller.
func (a *away) note(e stay.HomeEvent) {
	_ = a.step(e) // it logs a broken rule
}

// view describes this stay. It is empty after its end.
func (a *away) view() stay.View {
	a.h.mu.Lock()
	defer a.h.mu.Unlock()
	if a.r.away != a {
		return stay.View{}
	}
	return a.h.machine.View(a.r.id, uptime())
}

// newOrder returns the number for an order, and the channel that gets its answer.
func (h *Home) newOrder() (stay.Order, <-chan stay.Answer) {
	answer := make(chan stay.Answer, 1)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastOrder++
	h.orders[h.lastOrder] = answer
	return h.lastOrder, answer
}

// await returns an answer, or an error when the agent ends.
func (h *Home) await(answer <-chan stay.Answer) stay.Answer {
	select {
	case x := <-answer:
		return x
	case <-h.Context.Done():
		return stay.Answer{Err: fmt.Errorf("the agent of %s is shutting down", h.Node)}
	}
}

// noteAfter passes on an event when ctx ends, unless stop is called first.
func (h *Home) noteAfter(ctx context.Context, p id.Process, e stay.HomeEvent) (stop func() bool) {
	return context.AfterFunc(ctx, func() { h.note(p, e) })
}

// performLocked performs a task, starts it, or queues it for run. It never blocks.
func (a *away) performLocked(task stay.HomeTask) {
	switch x := task.(type) {
	case stay.Record:
		writeRecord(a.region, x)
	case stay.Wake:
		a.alarm.Reset(x.At - uptime())
	case stay.SendRecall:
		a.conns[x.Conn].post(wire.Recall, wire.Encode(wire.RecallBody{Cause: x.Cause, Optional: x.Optional}))
	case stay.SendTurn:
		a.conns[x.Conn].post(wire.Turn, nil)
	case stay.SendUnprotect:
		a.conns[x.Conn].post(wire.Unprotect, nil)
	case stay.BreakOff:
		s := a.h.offers[x.Offer]
		if s == nil { // the agent ends, and Welcome has not waited for its answer
			return
		}
		if x.Gentle {
			s.CallOff()
		} else {
			a.h.Spawn(func() { s.Close() })
		}
	case stay.Inquire:
		a.h.Spawn(a.inquire)
	case stay.CallHome:
		a.h.Spawn(func() { a.callUncopiedHome(x.Why) })
	case stay.AwaitIdle:
		a.h.Spawn(func() { a.awaitIdle(x.Pause) })
	case stay.ChargeCopy:
		a.chargeFrame(x)
	case stay.Close:
		a.closeLocked(x.Ended)
	case stay.Disconnect:
		a.conns[x.Conn].hangUp(x.Kill)
		a.queueLocked(x)
	case stay.Examine:
		if len(a.tasks) == 0 || a.tasks[len(a.tasks)-1] != task {
			a.queueLocked(x)
		}
	default:
		a.queueLocked(x)
	}
}

func (a *away) queueLocked(task stay.HomeTask) {
	a.tasks = append(a.tasks, task)
	select {
	case a.bell <- struct{}{}:
	default:
	}
}

// nextTask takes the oldest task from the queue, or returns nil.
func (a *away) nextTask() stay.HomeTask {
	a.h.mu.Lock()
	defer a.h.mu.Unlock()
	if len(a.tasks) == 0 || a.isOver() || a.h.Context.Err() != nil {
		return nil
	}
	task := a.tasks[0]
	a.tasks = a.tasks[1:]
	return task
}

// run performs the tasks that use the shadow, and watches it, until the stay ends.
func (a *away) run() {
	defer a.users.Done()
	var seen observed
	look := a.h.Tick.After(seen.every())
	for {
		select {
		case <-a.ended:
			return
		case <-a.h.Context.Done():
			return
		case <-a.bell:
			for task := a.nextTask(); task != nil; task = a.nextTask() {
				a.perform(task)
			}
			continue
		case <-a.shadow().Stirred():
		case <-look:
		}
		a.note(stay.Tick{})
		a.observe(&seen)
		look = a.h.Tick.After(seen.every())
	}
}

func (a *away) perform(task stay.HomeTask) {
	switch x := task.(type) {
	case stay.Serve:
		a.giveToShadow(x.Conn)
	case stay.Disconnect:
		a.shadow().Connect(nil, 0)
	case stay.Examine:
		a.examine()
	case stay.FreeMemory:
		a.freeMemory(x.Hide)
	case stay.DropCopy:
		a.dropCopy()
	case stay.WarnShortage:
		a.warnShortage(x.Shortage)
	case stay.TakeOver:
		a.takeOver(x)
	case stay.Resume:
		a.resume()
	case stay.KillLost:
		a.killLost(x)
	case stay.EndBySignal:
		a.die(x.Signal)
	}
}

// regionStates has the numbers by which a region stores the states.
var regionStates = map[stay.State]uint32{
	stay.StateParked:    stub.StateParked,
	stay.StateCommitted: stub.StateCommitted,
	stay.StateAway:      stub.StateAway,
	stay.StateReturning: stub.StateReturning,
}

// writeRecord is the only function that writes the state and the lease of a stay into a region.
// The state comes last, so that the next agent never finds it with an older lease.
func writeRecord(g *region.Region, r stay.Record) {
	h := g.Header()
	if r.Alone {
		atomic.StoreUint32(&h.FamilyPID, 0)
	}
	atomic.StoreUint64(&h.LeaseEnd, uint64(r.LeaseEnd))
	atomic.StoreUint32(&h.State, regionStates[r.State])
}

// readRecord returns the record of an earlier agent. Its State is "" if the process is no shadow.
func readRecord(g *region.Region) stay.Record {
	h := g.Header()
	r := stay.Record{LeaseEnd: stay.Time(h.LeaseEnd)}
	for state, number := range regionStates {
		if number == h.State {
			r.State = state
		}
	}
	return r
}
