package guest

import (
	"slices"
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
)

// errand is a call that this agent makes at home on behalf of a thread. Home remembers only the
// last result of each thread. So the thread makes no other call at home until the result has
// arrived.
type errand struct {
	tid  id.HomePID
	seq  id.Seq
	req  homeproxy.Request
	sent func()                 // if set, it runs when seq is chosen, before the call is sent
	then func(homeproxy.Result) // gets the result, with Guest.mu held
	// optional says that the errand may end with a restart code. Other errands are then repeated.
	optional bool
	result   chan homeproxy.Result // for a burst: receives the result
}

// hasErrand reports whether an errand of thread tid has no result yet.
func (o *openFiles) hasErrand(tid id.HomePID) bool {
	return slices.ContainsFunc(o.errands, func(e *errand) bool { return e.tid == tid })
}

// restsLocked reports whether thread tid is in no call at home, and is not set aside for a touch.
func (g *Guest) restsLocked(tid id.HomePID) bool {
	c, aside := g.calls[tid], g.aside.Load()
	return (c == nil || c.seq == 0) && (aside == nil || aside.host != g.threads.of(tid).host)
}

// threadAtRest returns a thread for which restsLocked is true. The caller holds mu.
func (g *Guest) threadAtRest() (id.HomePID, bool) {
	for tid := range g.threads.numbers {
		if g.restsLocked(tid) {
			return tid, true
		}
	}
	return 0, false
}

// run sends an errand home. The errand's thread must be in no call at home. The caller holds mu.
func (g *Guest) run(e *errand) {
	e.seq = g.threads.of(e.tid).nextSeq()
	if note := g.Den.noteOf(e.tid); note != nil {
		le.PutUint64(note[8:], uint64(e.seq))
	}
	if e.sent != nil {
		e.sent()
	}
	g.names.open.errands = append(g.names.open.errands, e)
	g.used.calls++
	g.traffic.Calls++
	g.link.Call(e.tid, e.seq, e.req, false)
}

// repeatErrands resends the errands that home has not answered. The caller holds mu.
func (g *Guest) repeatErrands() {
	for _, e := range g.names.open.errands {
		g.link.Call(e.tid, e.seq, e.req, false)
	}
}

// endErrand handles the result of an errand. It returns false if the call is not an errand. The
// caller holds mu.
func (g *Guest) endErrand(tid id.HomePID, seq id.Seq, res homeproxy.Result) bool {
	o := &g.names.open
	i := slices.IndexFunc(o.errands, func(e *errand) bool { return e.tid == tid && e.seq == seq })
	if i < 0 {
		return false
	}
	if g.stopped() { // the region may be unmapped; the next agent repeats the errand
		return true
	}
	e := o.errands[i]
	o.errands = slices.Delete(o.errands, i, i+1)
	if abi.IsRestart(res.Ret) && !e.optional { // a signal arrived before the call began
		g.run(e)
		return true
	}
	e.then(res)
	g.endWaitsLocked()
	return true
}

// park makes the thread of c wait until endWaits runs. If the thread is stopped while it waits, it
// repeats the call. The caller holds mu.
func (g *Guest) park(c *call, n *kern.Notif) {
	again := int64(-abi.ERestartNoInt)
	c.answer = &again
	g.calls[c.tid] = c
	t := g.threads.of(c.tid) // the call continues an earlier attempt when it begins again
	t.until, t.waited = c.until, waitedCall{c.nr, c.waitCode}
	if g.awaitsAnswerLocked(c.host) {
		g.release(c)
		return
	}
	o := &g.names.open
	o.waiting = append(o.waiting, waitingCall{c, &again, *n})
}

// endWaits starts the calls that wait for another call, an errand or a fetch.
func (g *Guest) endWaits() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.endWaitsLocked()
}

func (g *Guest) endWaitsLocked() {
	o := &g.names.open
	waiting := o.waiting
	o.waiting = nil
	for _, w := range waiting {
		g.beginWaiting(w, false)
	}
}

// flushFiles gives home the local file and all positions, and waits for the errands. Until Stay,
// this agent takes over no new ones. stopped says that all threads are stopped. flushFiles returns
// false if quit returns true first.
func (g *Guest) flushFiles(quit func() bool, stopped bool) bool {
	cancelAt := time.Now().Add(behindStuck)
	for ; ; time.Sleep(50 * time.Microsecond) {
		g.mu.Lock()
		o := &g.names.open
		o.closing = true
		g.reopenLocked()
		done := g.local.file == nil && g.settleAllLocked(stopped) == 0 &&
			!slices.ContainsFunc(o.errands, func(e *errand) bool { return e.result == nil }) // Freeze waits for bursts itself
		if time.Now().After(cancelAt) && g.halted { // a stopped shadow answers only to Cancel
			cancelAt = time.Now().Add(behindStuck)
			for _, e := range o.errands {
				g.link.Cancel(e.tid, e.seq)
			}
		}
		g.mu.Unlock()
		if done {
			return true
		}
		if quit != nil && quit() || g.stopped() {
			return false
		}
	}
}
