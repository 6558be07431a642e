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
	agent    time.Duration // CPU time of the agent at the end of the last period
}

func (b *book) with(f func(*budget.Book)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f(&b.accounts)
}

// ClosePeriod updates the accounts. agent is the CPU time that the agent has used so far.
func (h *Home) ClosePeriod(agent time.Duration) {
	bandwidth := h.Bandwidth()
	b := &h.book
	b.mu.Lock()
	defer b.mu.Unlock()
	b.accounts.Close(agent-b.agent, bandwidth, uptime())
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

func (a *away) charge(e budget.Events) {
	a.h.book.with(func(k *budget.Book) { k.Charge(a.r.id, e) })
}

// bill returns what the host learns about the account of its guest.
func (a *away) bill() (b wire.Bill) {
	a.h.book.with(func(k *budget.Book) {
		b = wire.Bill{CPU: k.CostOf(a.r.id).CPU, Fellows: uint32(max(k.Use().Busy-1, 0))}
	})
	return b
}
