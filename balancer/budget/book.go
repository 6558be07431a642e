package budget

import (
	"maps"
	"math"
	"time"

	"mosix/internal/id"
)

// Cost is what a guest takes from its home for each second of its CPU time.
type Cost struct {
	CPU    float64 // seconds of home's processors
	Link   float64 // seconds of home's link, in the fuller direction, for what cannot wait
	Copies float64 // the part of CPU that protection causes
}

// Use says how much of its budget a home has used in the last seconds.
type Use struct {
	// In and Out are the parts of the link that calls, copies and moves fill.
	In, Out float64
	// Needed is the part of the fuller direction for calls, and for copies that cannot wait.
	Needed float64
	Agent  float64 // processors that the agent keeps busy
	Work   float64 // processors that the guests keep busy
	Busy   int     // number of guests that have computed recently
	Scale  float64 // CPU time of the agent for each second of Events.Price; 0: not measured
	// Allowed is the number of processors that the agent may use; 0: unknown.
	Allowed float64
}

// LinkIsShort reports whether a further guest that needs the link would only take it from the others.
func (u Use) LinkIsShort() bool { return u.Needed > 0.85*Share }

// Old measurements lose half of their weight in these times.
const (
	useHalfLife   = 3 * time.Second
	guestHalfLife = 5 * time.Second
	kindHalfLife  = 30 * time.Second
)

const (
	// doubt is work in seconds that each bill is credited with. So a bill with little evidence is low.
	doubt = 0.1
	// kindDoubt is a further credit for a kind. One small process that returns at once must not keep all others at home.
	kindDoubt = 0.3

	// A guest is busy until busyTime after a report in which it has computed for busyShare of the time.
	busyShare, busyTime = 0.02, time.Minute
	// In a period with less than leastListed processors' worth of events, the agent has mainly done other things.
	leastListed           = 0.05
	leastScale, mostScale = 0.2, 3.0
)

// Kind names the processes that are expected to cost the same.
type Kind struct {
	Name string // "": the process is like no other
	// Grown selects those that had their start behind them when they first left. A compiler's start is mainly calls, and
	// says nothing about the rest of its life.
	Grown bool
}

// Book charges each guest of a home what it costs there.
type Book struct {
	guests map[id.Process]*account
	kinds  map[Kind]*bill

	period        Events  // since the last Close
	sent, worked  float64 // in that time: bytes of moves from home, and CPU seconds of guests
	closed        time.Duration
	listed, spent float64 // fading sums of list prices, and of the agent's CPU time
	bandwidth     float64
	use           Use
}

type account struct {
	kind     Kind
	open     Events // since its last report of work
	moves    Events
	bill     bill
	computed time.Duration // when it was last busy
}

// bill has fading sums.
type bill struct {
	work, price, copies, in, out float64
	at                           time.Duration
}

func fade(since, halfLife time.Duration) float64 {
	return math.Exp2(-since.Seconds() / halfLife.Seconds())
}

func (b *bill) add(e Events, work, now, halfLife time.Duration) {
	kept := fade(now-b.at, halfLife)
	copies := Events{Copies: e.Copies, Relaxed: e.Relaxed}
	if e.Copies > 0 || e.Calls == 0 { // they have most of the bytes that arrive
		copies.In = e.In
	}
	*b = bill{kept*b.work + work.Seconds(), kept*b.price + e.Burden(), kept*b.copies + copies.Burden(), kept*b.in + e.In, kept*b.out + e.Out, now}
}

// Open begins the account of a process that leaves. What it costs also counts for its kind.
func (b *Book) Open(p id.Process, kind Kind, now time.Duration) {
	if b.guests == nil {
		b.guests, b.kinds = map[id.Process]*account{}, map[Kind]*bill{}
	}
	b.guests[p] = &account{kind: kind, computed: now}
}

// Charge records calls or copies of p.
func (b *Book) Charge(p id.Process, e Events) {
	b.period = b.period.plus(e)
	if a := b.guests[p]; a != nil {
		a.open = a.open.plus(e)
	}
}

// Moved records a move of p. It counts for the kind of p when the stay is over, because only then its work is known.
func (b *Book) Moved(p id.Process, bytes uint64, homeward bool) {
	e := Events{Moves: 1, Moved: float64(bytes)}
	b.period = b.period.plus(e)
	if !homeward {
		b.sent += e.Moved
	}
	if a := b.guests[p]; a != nil {
		a.moves = a.moves.plus(e)
	}
}

// Worked records that p has used so much CPU time in the span since its last report. system is the kernel's part of it.
// That part mainly tracks the writes of p and forwards its calls, so it earns little.
func (b *Book) Worked(p id.Process, work, system, span, now time.Duration) {
	a := b.guests[p]
	if a == nil {
		return
	}
	if work.Seconds() > busyShare*span.Seconds() {
		a.computed = now
	}
	b.worked += work.Seconds()
	earned := max(work-system, work/2)
	a.bill.add(a.open, earned, now, guestHalfLife)
	b.billKind(a.kind, a.open, earned, now)
	a.open = Events{}
}

// End ends the account of p. ownDoing is false if a user, an owner or a failure has cut its stay short.
func (b *Book) End(p id.Process, ownDoing bool, now time.Duration) {
	if a := b.guests[p]; a != nil && ownDoing {
		b.billKind(a.kind, a.open.plus(a.moves), 0, now)
	}
	delete(b.guests, p)
}

// billKind adds to the bill of a kind. The bill of all with its name includes the grown ones.
func (b *Book) billKind(kind Kind, e Events, work, now time.Duration) {
	if kind.Name == "" {
		return
	}
	if kind.Grown {
		b.billKind(Kind{Name: kind.Name}, e, work, now)
	}
	if b.kinds[kind] == nil {
		b.kinds[kind] = &bill{}
	}
	b.kinds[kind].add(e, work, now, kindHalfLife)
}

// Close ends a period in which the agent has used so much CPU time. bandwidth is that of home's link, or 0.
func (b *Book) Close(agent time.Duration, bandwidth float64, now time.Duration) {
	span, e := now-b.closed, b.period
	if span <= 0 {
		return
	}
	b.bandwidth = bandwidth
	b.calibrate(agent, span)
	weight := 1 - fade(span, useHalfLife)
	mix := func(mean *float64, seconds float64) { *mean += weight * (seconds/span.Seconds() - *mean) }
	mix(&b.use.In, b.linkTime(e.In+e.Relaxed+e.Moved-b.sent))
	mix(&b.use.Out, b.linkTime(e.Out+b.sent))
	mix(&b.use.Needed, b.linkTime(max(e.In, e.Out)))
	mix(&b.use.Agent, agent.Seconds())
	mix(&b.use.Work, b.worked)
	b.use.Busy = 0
	for _, a := range b.guests {
		if now-a.computed < busyTime {
			b.use.Busy++
		}
	}
	maps.DeleteFunc(b.kinds, func(_ Kind, x *bill) bool { return now-x.at > 20*kindHalfLife })
	b.period, b.sent, b.worked, b.closed = Events{}, 0, 0, now
}

// Allow sets Use.Allowed.
func (b *Book) Allow(processors float64) { b.use.Allowed = processors }

// calibrate compares the CPU time of the agent with the list price of the period.
func (b *Book) calibrate(agent, span time.Duration) {
	const trust = 1.0 // seconds of evidence that the list prices count for
	listed := b.period.Price()
	if listed >= leastListed*span.Seconds() {
		kept := fade(span, kindHalfLife)
		b.listed = kept*b.listed + listed
		b.spent = kept*b.spent + agent.Seconds()
	}
	b.use.Scale = min(max((b.spent+trust)/(b.listed+trust), leastScale), mostScale)
}

func (b *Book) linkTime(bytes float64) float64 {
	return LinkTime(uint64(max(bytes, 0)), b.bandwidth).Seconds()
}

// Use returns the figures of the last Close.
func (b *Book) Use() Use { return b.use }

// CostOf returns what the guest p has cost recently, without its move.
func (b *Book) CostOf(p id.Process) Cost {
	a := b.guests[p]
	if a == nil {
		return Cost{}
	}
	return b.cost(a.bill)
}

// CostOfKind returns what the guests of a kind have cost. It falls to nothing within minutes after the last one, so
// the kind gets a new trial.
func (b *Book) CostOfKind(kind Kind, now time.Duration) Cost {
	if b.kinds[kind] == nil {
		return Cost{}
	}
	x := *b.kinds[kind]
	x.add(Events{}, 0, now, kindHalfLife)
	x.work += kindDoubt
	return b.cost(x)
}

func (b *Book) cost(x bill) Cost {
	work := x.work + doubt
	factor := b.use.Scale / work
	return Cost{CPU: factor * x.price, Copies: factor * x.copies, Link: b.linkTime(max(x.in, x.out)) / work}
}
