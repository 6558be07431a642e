package budget

import (
	"maps"
	"slices"
	"time"

	"mosix/internal/id"
)

// Need says what waits for a copy. Its value is how long later requests for ForHome may overtake it.
type Need time.Duration

// The needs.
const (
	ForCall   Need = -Need(2 * time.Minute) // the guest itself
	ForHome   Need = 0                      // home, after a signal or a change of an input
	ForSafety Need = Need(5 * time.Minute)  // nothing: the copy only shortens what a takeover repeats
)

const (
	// Share is the part of the link that copies with turns leave in use. The rest is for home's user.
	Share = 0.8
	// credit is the idle time of the link that later copies can make up for.
	credit = 100 * time.Millisecond
	// startTime is how long a copy may need until its bytes show whether it fills the link.
	startTime = 250 * time.Millisecond
	// longestRest limits the time without any turn. Small copies need none, and can fill the link for ever.
	longestRest = 3 * time.Second
	// lapseTime ends a turn in which no bytes arrive. Its host may be dead.
	lapseTime  = 2 * time.Second
	mostCopies = 4
)

// Copies grants turns to the large copies of a home's guests.
type Copies struct {
	// Evictions counts the guests that an owner is sending home. They have only seconds, so no copy begins beside them.
	Evictions int
	// Homecomings counts the guests that the balancer is bringing home. Such a move fails if it gets less of the link
	// than its guest writes. So only a copy that is due by its Need begins beside it, and only one at a time.
	Homecomings int

	young   stream
	waiting []request
	running map[id.Process]turn
	paid    time.Duration // when all bytes so far will have kept within Share
	granted time.Duration // the time of the last grant
	active  time.Duration // the same, or that of the last bytes in a turn
	carried time.Duration // in all turns since the last grant
	served  Need          // by the last grant
}

type request struct {
	guest id.Process
	due   time.Duration
	need  Need
}

type turn struct {
	need Need
	last time.Duration // the time of its last bytes
}

// Ask queues a copy of guest. A repeated request keeps its place, unless the new one is better.
func (c *Copies) Ask(guest id.Process, need Need, now time.Duration) {
	if _, runs := c.running[guest]; runs {
		return
	}
	r := request{guest, now + time.Duration(need), need}
	if slices.ContainsFunc(c.waiting, func(x request) bool { return x.guest == guest && x.due <= r.due }) {
		return
	}
	c.End(guest)
	at := len(c.waiting)
	for at > 0 && c.waiting[at-1].due > r.due {
		at--
	}
	c.waiting = slices.Insert(c.waiting, at, r)
}

// Carried records bytes of any copy of guest, with or without a turn. It reports whether the guest computes on while such a copy waits.
func (c *Copies) Carried(guest id.Process, size, now time.Duration) (relaxed bool) {
	began := max(c.paid, now-size-credit)
	c.paid = min(began+time.Duration(float64(size)/Share), now+longestRest)
	t, runs := c.running[guest]
	if runs {
		c.running[guest], c.active = turn{t.need, now}, now
		c.carried += size
	}
	return runs && t.need != ForCall
}

// End ends the turn and the request of guest.
func (c *Copies) End(guest id.Process) {
	delete(c.running, guest)
	c.waiting = slices.DeleteFunc(c.waiting, func(x request) bool { return x.guest == guest })
}

// Young records that a process leaves at its start. Its move is mostly round trips, which a full link makes long.
// So only a copy that is due by its Need begins during a stream of such moves.
func (c *Copies) Young(now time.Duration) { c.young.add(now) }

// Waiting returns the number of requests without a turn.
func (c *Copies) Waiting() int { return len(c.waiting) }

// Grant returns the guest whose turn begins now, if there is one. A further copy begins beside others only if these
// leave the link below Share, as one from a slow host does.
func (c *Copies) Grant(now time.Duration) (guest id.Process, ok bool) {
	maps.DeleteFunc(c.running, func(_ id.Process, t turn) bool { return now-t.last > lapseTime })
	switch {
	case len(c.waiting) == 0, len(c.running) >= mostCopies, c.Evictions > 0:
		return guest, false
	case c.Homecomings > 0 && (now < c.waiting[0].due || len(c.running) > 0):
		return guest, false
	case c.young.goesFirst(now) && now < c.waiting[0].due:
		return guest, false
	case len(c.running) > 0 && (now < c.granted+startTime || now < c.paid+credit):
		return guest, false
	case len(c.running) > 0 && c.waiting[0].need > ForHome && !c.trickles(now):
		return guest, false
	case now < c.paid && now < c.active+longestRest:
		return guest, false
	}
	if c.running == nil {
		c.running = map[id.Process]turn{}
	}
	next := c.takeNext()
	c.running[next.guest] = turn{next.need, now}
	c.granted, c.active, c.carried = now, now, 0
	return next.guest, true
}

// trickles reports whether the running copies have been slow for long, and not only in a moment. If two become fast
// together, they overflow the queue of the switch, and signs of life are lost for seconds. That is no price to pay
// for a copy for which nothing waits.
func (c *Copies) trickles(now time.Duration) bool {
	const proof, share = time.Second, 3
	span := now - c.granted
	return span >= proof && c.carried < span/share
}

// takeNext removes the request that is served next. ForCall and ForHome alternate, because each can fill the link for ever.
func (c *Copies) takeNext() request {
	at := 0
	if c.served == ForCall {
		at = max(slices.IndexFunc(c.waiting, func(r request) bool { return r.need == ForHome }), 0)
	}
	next := c.waiting[at]
	c.waiting = slices.Delete(c.waiting, at, at+1)
	c.served = next.need
	return next
}
