package guest

import (
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
)

// If two guests of this host have the ends of a channel, a read or write is held for a moment. When
// its partner arrives, the data is handed over (handover.go). Otherwise the call goes home. So no
// data rests on the host, and home's kernel keeps deciding about blocking, EOF and SIGPIPE.

const (
	// holdTime is how long a call waits for its partner. For so long, a read misses the data of
	// writers at home.
	holdTime = 5 * time.Millisecond
	// lookAfter is the number of forwarded calls after which home is asked what a descriptor is.
	lookAfter = 16
	// mostRun is the number of small writes in a row that are held. For more, behind.go is faster.
	mostRun = 4
	// mostEnds limits the number of ends that are tracked for a guest.
	mostEnds = 1000
)

// ends is a guest's state for handovers. Guest.mu guards it.
type ends struct {
	all   map[endKey]*end
	heard time.Time // when the guest last learned anything from home, directly or through a partner
	last  *end      // the end of its last read or write
	run   int       // number of calls in a row at that end
	timed bool      // expireHeld will run
}

// hears records that the guest learns something that home has sent at the time t.
func (es *ends) hears(t time.Time) {
	if t.After(es.heard) {
		es.heard = t
	}
}

// endKey names a descriptor that a thread reads from, or writes to.
type endKey struct {
	tid    id.HomePID
	fd     int32
	writes bool
}

// end is the state of an endKey. The mutex of its guest guards the fields below holds.
type end struct {
	endKey
	g     *Guest
	holds atomic.Bool // held is not nil

	uses    int
	channel *channel          // nil if the descriptor is no channel, or home has not been asked
	state   homeproxy.Channel // home's last description
	looked  time.Time         // when home was asked for it
	held    *waitingCall      // the call that waits for a partner
	passed  uint64            // ID of the notification whose call has waited in vain
}

// endOfLocked returns the end with the given key, and counts a use of it.
func (g *Guest) endOfLocked(key endKey) *end {
	es := &g.ends
	e := es.all[key]
	if e == nil {
		if len(es.all) >= mostEnds {
			g.forgetAllEndsLocked()
		}
		if es.all == nil {
			es.all = map[endKey]*end{}
		}
		e = &end{endKey: key, g: g}
		es.all[key] = e
	}
	if es.run++; es.last != e {
		es.last, es.run = e, 1
	}
	e.uses++
	return e
}

// forgetEndsLocked forgets the ends with descriptor fd.
func (g *Guest) forgetEndsLocked(fd int32) { g.dropEndsLocked(func(e *end) bool { return e.fd == fd }) }

// forgetEndsOfLocked forgets the ends of thread tid.
func (g *Guest) forgetEndsOfLocked(tid id.HomePID) {
	g.dropEndsLocked(func(e *end) bool { return e.tid == tid })
}

func (g *Guest) forgetAllEndsLocked() { g.dropEndsLocked(func(*end) bool { return true }) }

// dropEndsLocked forgets the ends for which match is true. Their held calls go home.
func (g *Guest) dropEndsLocked(match func(*end) bool) {
	for key, e := range g.ends.all {
		if !match(e) {
			continue
		}
		delete(g.ends.all, key)
		if e.channel != nil {
			g.names.answers.channels.leave(e.channel, e)
			e.channel = nil
		}
		if w := e.takeLocked(); w != nil {
			g.names.open.waiting = append(g.names.open.waiting, *w)
			g.startLocked(g.endWaits)
		}
	}
}

// waitsForPartnerLocked holds the read or write c, if a handover is likely. It returns false if c
// must go home now.
func (g *Guest) waitsForPartnerLocked(c *call, n *kern.Notif) bool {
	writes, ok := homeproxy.UsesChannel(c.nr, n.Args)
	if !ok || g.names.session == 0 {
		return false
	}
	e := g.endOfLocked(endKey{c.tid, int32(n.Args[0]), writes})
	may := !c.restart && c.until == 0 && g.mayHoldLocked(c.tid)
	if e.channel == nil {
		if !may || e.uses < lookAfter || !e.looked.IsZero() || g.link.Version() < sinceEnds {
			return false
		}
		g.lookLocked(e)
		g.park(c, n)
		return true
	}
	cs := &g.names.answers.channels
	other, paused := cs.partner(e.channel, e, c.started)
	size := n.Args[2]
	may = may && e.state.Allows(c.nr)
	if writes && (e.channel.readsAtHome.Load() || size > homeproxy.MaxHandover || size <= behindPiece && g.ends.run > mostRun) {
		may = false
	}
	if other == nil || paused || !may || e.passed == n.ID {
		if !writes {
			c.reads = e.channel
			e.channel.readsAtHome.Store(true)
		} else if other != nil && other.holds.Load() {
			cs.failed(e.channel, c.started)
			g.startLocked(other.giveUp) // the data is on its way to home
		}
		return false
	}
	again := int64(-abi.ERestartNoInt)
	c.answer, g.calls[c.tid], e.held = &again, c, &waitingCall{c, &again, *n}
	e.holds.Store(true)
	if !g.ends.timed {
		g.ends.timed = true
		g.startAfter(holdTime, g.expireHeld)
	}
	if e.isOld(g.ends.heard, c.started) {
		g.lookLocked(e)
	} else {
		g.offerLocked(e)
	}
	return true
}

// mayHoldLocked reports whether the state of the guest and of thread tid allows a handover.
func (g *Guest) mayHoldLocked(tid id.HomePID) bool {
	return !g.names.open.closing && g.mayAnswerLocked(tid) && g.behind.idle() && g.late.idle() && g.apartLocked()
}

// lookLocked asks home for the state of e. The thread of e must be in no call at home.
func (g *Guest) lookLocked(e *end) {
	asked, req := time.Now(), homeproxy.AskEnds(e.fd)
	if homeproxy.Lookup(req.Nr).NeedsMask(req.Args) {
		req.Mask = g.signalState(g.threads.of(e.tid).host).blocked
	}
	g.run(&errand{tid: e.tid, req: req, optional: true, then: func(res homeproxy.Result) {
		if g.ends.all[e.endKey] != e {
			return
		}
		e.state, e.looked = homeproxy.Channel{}, asked
		if res.Ends != nil && e.writes {
			e.state = res.Ends.Out
		} else if res.Ends != nil {
			e.state = res.Ends.In
		}
		if e.channel == nil && e.state.Name != "" {
			e.channel = g.names.answers.channels.join(channelKey{g.Process.Home, g.member().UID, e.state.Name}, e)
		}
		if e.held != nil {
			g.offerLocked(e)
		}
	}})
}

// heldLocked returns the call that is held at e, or nil. A stop of the thread has ended a held call.
func (e *end) heldLocked() *waitingCall {
	if w := e.held; w != nil && !e.g.stopped() && e.g.calls[e.tid] == w.c && w.c.answer == w.answer {
		return w
	}
	return nil
}

// takeLocked is like heldLocked, but e no longer holds the call.
func (e *end) takeLocked() *waitingCall {
	w := e.heldLocked()
	e.held = nil
	e.holds.Store(false)
	return w
}

// sendHomeLocked forwards the call that is held at e, if there is one.
func (e *end) sendHomeLocked() {
	w := e.takeLocked()
	if w == nil {
		return
	}
	if e.passed = w.n.ID; isWaitCode(*w.answer) {
		e.g.threads.of(e.tid).waited = waitedCall{w.c.nr, *w.answer}
	}
	e.g.beginWaiting(*w, false)
}

// giveUp is sendHomeLocked for a caller that does not hold the mutex of e's guest.
func (e *end) giveUp() {
	e.g.mu.Lock()
	defer e.g.mu.Unlock()
	e.sendHomeLocked()
}

// sendHeldHomeLocked forwards the calls that have been held since before the time t. It returns the
// start of the oldest call that is still held, or the zero time.
func (g *Guest) sendHeldHomeLocked(t time.Time) (oldest time.Time) {
	for _, e := range g.ends.all {
		switch w := e.heldLocked(); {
		case w == nil:
		case w.c.started.Before(t):
			g.names.answers.channels.failed(e.channel, time.Now())
			e.sendHomeLocked()
		case oldest.IsZero() || w.c.started.Before(oldest):
			oldest = w.c.started
		}
	}
	return oldest
}

// expireHeld forwards the calls that have been held for holdTime.
func (g *Guest) expireHeld() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ends.timed = false
	if oldest := g.sendHeldHomeLocked(time.Now().Add(-holdTime)); !oldest.IsZero() && !g.ends.timed {
		g.ends.timed = true
		g.startAfter(holdTime-time.Since(oldest), g.expireHeld)
	}
}
