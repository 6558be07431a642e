package home

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"mosix/homeproxy/homeend"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/stub"
	"mosix/migrator/eligible"
)

// Families: processes that share memory. They move together, and come home together.

// family returns a and the processes that moved together with it and are still away, sorted by PID.
func (h *Home) family(a *away) []*away {
	all := slices.DeleteFunc(h.aways(), func(b *away) bool {
		return b == a || a.first == (id.Process{}) || b.first != a.first || b.epoch != a.epoch
	})
	all = append(all, a)
	slices.SortFunc(all, func(x, y *away) int { return cmp.Compare(x.r.id.PID, y.r.id.PID) })
	return all
}

// lockAll locks away.mu of each process in all. Callers pass them sorted by PID, so that the lock
// order is always the same.
func lockAll(all []*away) (unlock func()) {
	for _, a := range all {
		a.mu.Lock()
	}
	return func() {
		for _, a := range all {
			a.mu.Unlock()
		}
	}
}

// claimAll decides that the processes in all continue at home. It returns false if one of their
// guests has attached since its last image arrived.
func claimAll(all []*away) bool {
	defer lockAll(all)()
	var stays []*homeend.Stay
	for _, a := range all {
		stays = append(stays, &a.claim)
	}
	return homeend.Claim(stays...)
}

// extendFamily records the long lease for the other members of a's family, and returns their PIDs.
// Once one member is known to run, none can continue at home. So the network must not be able to
// fail between their first long leases.
func (a *away) extendFamily() (pids []id.HomePID) {
	all := a.h.family(a)
	defer lockAll(all)()
	for _, b := range all {
		if !b.isOver() && b != a && b.claim.Phase() == homeend.Away {
			end := &b.region.Header().LeaseEnd
			atomic.StoreUint64(end, max(atomic.LoadUint64(end), b.leaseEnd(a.h.Lease)))
			pids = append(pids, b.r.id.PID)
		}
	}
	return pids
}

func (a *away) hasRun() bool { return atomic.LoadUint32(&a.region.Header().State) == stub.StateAway }

// leaveFamily is called when a has ended. If it has run on the host, the others must not continue from their images.
func (a *away) leaveFamily() {
	all := a.h.family(a)
	defer lockAll(all)()
	for _, b := range all {
		if !a.isOver() && a.hasRun() && !b.isOver() && b.claim.Phase() == homeend.Away {
			b.presumed = atomic.CompareAndSwapUint32(&b.region.Header().State, stub.StateCommitted, stub.StateAway) || b.presumed
		}
	}
}

// expire reports whether the lease of a's guest has expired. If so, the
// guest may no longer run. The state in the region's header says whether the process continues
// here.
//
// All members of a family get the same outcome. If no member is known to run on the host, expire
// waits for the longest lease, and then all continue here. If one member is known to run on the
// host, all count as having run there.
func (a *away) expire() bool {
	all := a.h.family(a)
	defer lockAll(all)()
	all = slices.DeleteFunc(slices.Clone(all), (*away).isOver)
	if !slices.Contains(all, a) {
		return false
	}
	over := func(b *away) bool { return b.leaseLeft() <= 0 }
	switch {
	case a.claim.Phase() == homeend.Expired:
		return true
	case a.claim.IsClaimed() || !over(a):
		return false
	}
	if slices.ContainsFunc(all, (*away).hasRun) {
		atomic.StoreUint32(&a.region.Header().State, stub.StateAway)
	} else if slices.ContainsFunc(all, func(b *away) bool { return b.claim.IsClaimed() || !over(b) }) {
		return false
	} else {
		for _, b := range all {
			b.claim.Expire()
			b.wakeLocked()
		}
	}
	a.claim.Expire()
	return true
}

// gather begins a trip for the other members of a family; release ends them. It returns a refusal
// if one of them is moving or away.
func (h *Home) gather(ctx context.Context, others []eligible.Facts) (rs []*record, release func(), refusal *image.Refusal) {
	release = func() {
		for _, r := range rs {
			h.endTrip(r)
			h.tidy(r)
		}
	}
	for i := range others {
		f := &others[i]
		r := h.record(id.Process{Home: h.Node, PID: id.HomePID(f.PID), Start: f.Stat.Start})
		why := "A process with which it shares memory is being moved; try again in a moment."
		if h.beginTrip(r) == nil {
			if h.find(r.id) != nil || ctx.Err() != nil {
				why = "A process with which it shares memory runs on another node; move that one home first."
			} else if h.claim(r) {
				rs = append(rs, r)
				continue
			}
			h.endTrip(r)
		}
		release()
		return nil, nil, &image.Refusal{What: "moving", Why: why, Evidence: f.Relative()}
	}
	return rs, release, nil
}
