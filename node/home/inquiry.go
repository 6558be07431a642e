package home

import (
	"context"
	"sync/atomic"
	"time"

	"mosix/gossip/peer"
	"mosix/homeproxy/homeend"
	"mosix/internal/fault"
	"mosix/internal/kern"
	"mosix/internal/stub"
)

// This file handles hosts that do not attach their guests.

// inquiry asks the host of a process whether it still has the guest. If not, home does not have to
// wait for the end of the lease. A guest can end unnoticed if it never got its lease, or if its
// host was restarted.
type inquiry struct {
	next    time.Time // the earliest time for the next question
	busy    atomic.Bool
	missing time.Time // when the host first denied having a guest that is known to have run
}

const (
	inquiryEvery   = 500 * time.Millisecond
	inquiryOfKnown = 3 * time.Second // interval if the guest is known to have run
	inquiryTime    = 3 * time.Second // time limit for the host's answer
	// A new agent on the host first reports the guests that ended while no agent ran. So home
	// believes a host only if it keeps denying the guest for the duration inquiryTwice.
	inquiryTwice = 5 * time.Second
)

// BeforeGrant is the fault point at which home has recorded the long lease of a guest, but has not
// sent it yet.
var BeforeGrant = fault.Register("home-before-grant")

// begin starts an inquiry if the guest is overdue and no other inquiry is running. It does not wait
// for the answer.
func (q *inquiry) begin(a *away) {
	known, every := a.hasRun(), inquiryEvery
	if known {
		every = inquiryOfKnown
	}
	if time.Now().Before(q.next) || !q.busy.CompareAndSwap(false, true) {
		return
	}
	q.next = time.Now().Add(every)
	seen, ok := a.overdue()
	if !ok {
		q.missing = time.Time{} // a denial counts only for the outage in which it was given
		q.busy.Store(false)
		return
	}
	done, ok := a.use()
	if !ok {
		q.busy.Store(false)
		return
	}
	a.h.Spawn(func() {
		defer q.busy.Store(false)
		defer done()
		ctx, cancel := context.WithTimeout(a.h.Context, inquiryTime)
		defer cancel()
		has, err := a.h.HasGuest(ctx, a.where, a.r.id)
		if err != nil {
			a.h.Log.Debug("a host does not answer whether it still has a guest", "process", a.r.id, "host", a.where, "err", err)
			return
		}
		if now, ok := a.overdue(); !ok || now != seen || has {
			q.missing = time.Time{}
			return
		}
		if q.missing.IsZero() {
			q.missing = time.Now()
		}
		if !known || time.Since(q.missing) > inquiryTwice {
			a.h.Log.Warn("a host does not have the guest of a process: home ends the lease now", "process", a.r.id, "host", a.where)
			a.mu.Lock()
			a.unknown = true
			a.mu.Unlock()
			atomic.StoreUint64(&a.region.Header().LeaseEnd, uint64(kern.Now(kern.ClockBoottime)))
			a.wake()
		}
	})
}

// overdue reports in ok whether the host has failed to attach within the short lease and can be
// asked about the guest. seen changes with each Attach frame.
func (a *away) overdue() (seen int, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.conn != nil || a.claim.Phase() != homeend.Away || time.Now().Before(a.within) {
		return a.claim.Attaches(), false
	}
	st := atomic.LoadUint32(&a.region.Header().State)
	return a.claim.Attaches(), st == stub.StateCommitted || st == stub.StateAway && a.h.Member(a.where) == peer.Alive
}
