package home

import (
	"sync"
	"time"

	"mosix/balancer/budget"
	"mosix/internal/id"
	"mosix/internal/wire"
)

// book lets goroutines share the accounts of this home's guests.
type book struct {
	mu       sync.Mutex
	accounts budget.Book
	gauge    budget.Gauge
	agent    time.Duration // CPU time of the agent at the end of the last period
}

func (b *book) with(f func(*budget.Book)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f(&b.accounts)
}

// ClosePeriod updates the accounts. agent is the CPU time that the agent has used so far. It may use so many processors.
func (h *Home) ClosePeriod(agent time.Duration, processors float64) {
	bandwidth := h.Bandwidth()
	b := &h.book
	b.mu.Lock()
	defer b.mu.Unlock()
	b.accounts.Close(agent-b.agent, bandwidth, uptime())
	b.accounts.Allow(processors)
	b.gauge.Close(uptime())
	b.agent = agent
}

// Use returns how much of its budget this home uses.
func (h *Home) Use() (u budget.Use) {
	h.book.with(func(k *budget.Book) { u = k.Use() })
	return u
}

// CostOfKind returns what guests of the kind of p have cost.
func (h *Home) CostOfKind(p id.Process) (c budget.Cost) {
	kind := h.Kind(p)
	h.book.with(func(k *budget.Book) { c = k.CostOfKind(kind, uptime()) })
	return c
}

// Flow returns the recent calls and copies of all guests of this home.
func (h *Home) Flow() budget.Flow {
	h.book.mu.Lock()
	defer h.book.mu.Unlock()
	return h.book.gauge.Total()
}

// FlowOf returns the recent calls and copies of p.
func (h *Home) FlowOf(p id.Process) budget.Flow {
	h.book.mu.Lock()
	defer h.book.mu.Unlock()
	return h.book.gauge.Of(p)
}

// charge records the events of calls.
func (a *away) charge(e budget.Events) { a.h.book.enter(a.r.id, e, budget.Flow{Calls: e}) }

// chargeCopy records the events of a copy.
func (a *away) chargeCopy(e budget.Events) { a.h.book.enter(a.r.id, e, budget.Flow{Copies: e}) }

func (b *book) enter(p id.Process, e budget.Events, f budget.Flow) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.accounts.Charge(p, e)
	b.gauge.Count(p, f)
}

// worked records that p has used so much CPU time in the span since its last report. system is the kernel's part of it.
func (b *book) worked(p id.Process, work, system, span time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.accounts.Worked(p, work, system, span, uptime())
	b.gauge.Count(p, budget.Flow{Work: work.Seconds()})
}

// bill returns what the host learns about the account of its guest.
func (a *away) bill() (b wire.Bill) {
	a.h.book.with(func(k *budget.Book) {
		b = wire.Bill{CPU: k.CostOf(a.r.id).CPU, Fellows: uint32(max(k.Use().Busy-1, 0))}
	})
	return b
}
