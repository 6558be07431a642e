package sim

import (
	"time"

	"mosix/balancer/agent"
	"mosix/balancer/budget"
	"mosix/internal/mem"
	"mosix/migrator/period"
)

// This file has the copies and the account of a guest, as in node/host and node/home.

const (
	turnLook    = 25 * time.Millisecond // how often home tries to grant a turn
	reportEvery = 2 * time.Second       // how often a host reports the work of a guest
	smallCopy   = 20 * time.Millisecond // link time up to which a copy needs no turn
	leastCopy   = 2000                  // bytes of a copy without data
	pageLoss    = 3 * time.Microsecond  // that a guest loses for each page of a copy
)

// visit is the stay of a worker on one host.
type visit struct {
	*worker
	before, reported float64       // its work at the arrival, and at the last report
	rested, way      time.Duration // its time at home before, and that of its move

	phase   float64       // spreads the first copies of the guests
	saved   float64       // its work at the last copy that home has
	last    copyFigures   // before the first copy, those of its move
	held    time.Duration // since when output waits for a copy; 0: none waits
	forced  *forcedCall   // nil: no call waits for a copy
	sending *stream       // the copy under way, or nil
}

type copyFigures struct {
	cut, took time.Duration
	bytes     float64
}

// forcedCall is a call that waits for a copy. A move interrupts it, and it then restarts.
type forcedCall struct{ proceed, restart func() }

func (w *worker) beginVisit(rested, way time.Duration) {
	o, work := w.o, w.done()
	w.visit = &visit{worker: w, before: work, reported: work, saved: work, rested: rested, way: way,
		phase: o.c.rng.Float64(), last: copyFigures{o.c.now, o.linkTime(w.size()), w.size()}}
	w.account.Price = 2 * way
	o.book.Open(w.id, o.births.KindOf(w.id), o.c.now)
	o.c.after(reportEvery, w.visit.report)
}

// end follows a move home that has taken the time way.
func (v *visit) end(way time.Duration) {
	now, cpu := v.o.c.now, duration(v.done()-v.before)
	v.account.Add(agent.Stay{Moves: v.way + way, Length: now - way - v.arrived, CPU: cpu, Waited: v.did.Waited}, v.rested)
	v.used += cpu
	v.o.book.End(v.id, true, now)
	v.worker.visit = nil
}

func (v *visit) report() {
	if v.worker.visit != v {
		return
	}
	v.o.book.Worked(v.id, duration(v.done()-v.reported), 0, reportEvery, v.o.c.now)
	v.reported = v.done()
	v.did.Charged = v.o.book.CostOf(v.id).CPU
	v.o.c.after(reportEvery, v.report)
}

// loss returns the time that a copy of so many bytes takes from its guest.
func loss(bytes float64) time.Duration { return time.Duration(bytes/mem.PageSize) * pageLoss }

// isDue reports whether the host wants a copy that no call forces.
func (v *visit) isDue() bool {
	now := v.o.c.now
	s := period.Schedule{Phase: v.phase, Bandwidth: v.o.c.link(v.at.node, v.o.home.node).Bandwidth, Guests: v.o.away(),
		Memory: uint64(v.written(v.saved)), Took: v.last.took, Bytes: uint64(v.last.bytes)}
	m := period.Moment{Since: now - v.last.cut, Work: duration(v.done() - v.saved)}
	if v.held > 0 {
		m.Waits, m.Held = period.Unread, now-v.held
	}
	return s.Due(m)
}

func (v *visit) force(call *forcedCall) {
	v.forced = call
	v.copyIfDue()
}

// copyIfDue begins a small copy, or asks for the turn of a large one.
func (v *visit) copyIfDue() {
	o := v.o
	if !o.Protect || v.moving || v.sending != nil || v.forced == nil && !v.isDue() {
		return
	}
	if o.linkTime(v.written(v.saved)) <= smallCopy {
		v.sendCopy()
		return
	}
	need := budget.ForSafety
	if v.forced != nil {
		need = budget.ForCall
	} else if v.held > 0 {
		need = budget.ForFile
	}
	o.copies.Ask(v.id, need, o.c.now)
	o.grantCopy()
}

func (o *office) grantCopy() {
	p, ok := o.copies.Grant(o.c.now)
	if ok && o.worker(p).visit.sending == nil {
		o.worker(p).visit.sendCopy()
	}
}

func (v *visit) sendCopy() {
	o, cut, work, call := v.o, v.o.c.now, v.done(), v.forced
	s := &stream{from: v.at, to: o.home, bytes: leastCopy + v.written(v.saved), price: budget.Events{In: 1}.Price(), carried: v.countCopy}
	v.sending, v.held = s, 0
	s.then = func() {
		o.book.Charge(v.id, budget.Events{Copies: 1})
		o.copies.End(v.id)
		v.sending, v.saved, v.phase = nil, work, 0
		v.last = copyFigures{cut, o.c.now - cut, s.bytes}
		if call != nil {
			v.forced = nil
			v.did.Bytes += uint64(s.bytes)
			call.proceed()
		}
		v.copyIfDue()
		o.grantCopy()
	}
	v.stop()
	o.c.after(loss(s.bytes), v.resume)
	o.exchange(v.at, budget.Events{Copies: 1}, s.send)
}

func (v *visit) countCopy(bytes float64) {
	e := budget.Events{In: bytes}
	if v.o.copies.Carried(v.id, v.o.linkTime(bytes), v.o.c.now) {
		e = budget.Events{Relaxed: bytes}
	}
	v.o.book.Charge(v.id, e)
}

// giveUpCopy precedes a move home.
func (v *visit) giveUpCopy() {
	if v.sending != nil {
		v.sending.over = true
	}
	if v.forced != nil {
		v.parked = append(v.parked, v.forced.restart)
	}
	v.sending, v.forced = nil, nil
	v.o.copies.End(v.id)
}
