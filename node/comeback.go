package node

import (
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
	"time"

	"mosix/node/api"
)

// This file sends guests home when the owner comes back.

const (
	// ownerLooks is how often watchOwner checks whether the owner has left. The owner's return is
	// signalled on presence.changed.
	ownerLooks = time.Second
	// yieldTime is how long protected guests may send their last changes after the owner's return.
	yieldTime = 8 * time.Second
	// expelAgain is the pause after a guest could not leave.
	expelAgain = 5 * time.Second
)

// watchOwner sends guests home when the owner comes back to the machine, and during a recess.
func (ev *evacuator) watchOwner() {
	poke(ev.presence.changed) // the first look starts the watch of the sessions
	var back comeback
	for idle := false; ; {
		select {
		case <-ev.ctx.Done():
			return
		case <-ev.presence.changed:
		case <-ev.tick.After(ownerLooks):
		}
		ev.presence.lookAtZone()
		ev.presence.lookForOwner()
		cause, why := ev.presence.eviction()
		if cause == "" && idle {
			idle = false
			ev.host.Idle(false) // restore the CPU share of guests that could not leave
		}
		if cause == "" || ev.presence.isShuttingDown() || len(ev.host.Guests()) == 0 {
			back.end(ev.met.OwnerReturned)
			continue
		}
		t0 := time.Now()
		idle = true
		ev.host.Idle(true)
		ctx, cancel := context.WithTimeout(ev.ctx, yieldTime)
		moved, left := ev.yield(ctx, cause)
		cancel()
		runtime.GC() // the buffers of moves leave their pools only in the second collection
		debug.FreeOSMemory()
		if cause == api.CauseOwner {
			back.add(t0, time.Now(), moved, len(left), ev.met.OwnerReturned)
		}
		ev.event(api.Event{Kind: api.EventOwner, Text: fmt.Sprintf("%s: %d guests went in %.2f s, %d are left", why, moved, time.Since(t0).Seconds(), len(left))})
		ev.log.Info(why+": guests were sent home", "went", moved, "left", len(left), "took", time.Since(t0))
		if len(left) > 0 { // their homes may be out of reach: wait before the next try
			select {
			case <-ev.ctx.Done():
			case <-time.After(expelAgain):
			}
		}
	}
}

// comeback adds up the attempts to send guests home after one return of the owner.
type comeback struct {
	since      time.Time // start of the first attempt; zero: nothing to report
	took       time.Duration
	went, left int
}

// add records one attempt with its start and end times. When no guest is left, it calls report with
// the totals.
func (c *comeback) add(began, ended time.Time, went, left int, report func(went, left int, took time.Duration)) {
	if c.since.IsZero() {
		c.since = began
	}
	c.took, c.went, c.left = ended.Sub(c.since), c.went+went, left
	if left == 0 {
		c.end(report)
	}
}

// end calls report with the totals if an attempt was recorded, and resets c.
func (c *comeback) end(report func(went, left int, took time.Duration)) {
	if !c.since.IsZero() {
		report(c.went, c.left, c.took)
	}
	*c = comeback{}
}
