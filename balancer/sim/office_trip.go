package sim

import (
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/balancer/budget"
	"mosix/migrator"
)

// The defaults of mosixd.
const (
	maxFreeze = 500 * time.Millisecond
	maxRounds = 8
)

// trip is a move of a worker from its home or to it, as in node/ferry.
type trip struct {
	*worker
	to      *desk
	plan    migrator.Precopy
	began   time.Duration
	stood   time.Duration // since when the move stops the worker; 0: it runs
	unsent  func() float64
	bytes   float64
	hasTurn bool // see office.largeMove
	then    func(moved bool, bytes float64)
}

// travel carries out m. A guest reaches another host through its home.
func (w *worker) travel(m balancer.Move, to *desk, then func(moved bool, bytes float64)) {
	o := w.o
	if w.at != o.home && to != o.home {
		w.travel(m, o.home, func(moved bool, _ float64) {
			if moved {
				w.travel(m, to, then)
			} else {
				then(false, 0)
			}
		})
		return
	}
	link := o.c.link(w.at.node, to.node)
	t := &trip{worker: w, to: to, began: o.c.now, unsent: w.size, then: then,
		plan: migrator.Precopy{Budget: maxFreeze, Must: m.Must, Young: m.Offer.Birth, Brakes: m.Brakes, Limit: maxRounds, RoundTrip: link.RoundTrip, Bandwidth: link.Bandwidth}}
	w.moving = true
	if w.visit != nil && o.Protect {
		w.visit.giveUpCopy()
		t.markSent(w.visit.saved)
	}
	o.c.after(balancer.Costs{}.Over(link).Fixed, t.prepare)
}

// markSent notes that the target has the memory of the moment at which the worker had done so much work.
func (t *trip) markSent(work float64) {
	t.unsent = func() float64 { return t.written(work) }
}

func (t *trip) prepare() {
	price := budget.Events{Moves: 1}.Price()
	t.stand(t.plan.EarlyStand() > 0)
	t.to.spend(price, func() { t.at.spend(price, t.awaitTurn) })
}

// awaitTurn lets large moves from home send one after the other.
func (t *trip) awaitTurn() {
	const patience = 4 // times its own length
	size := uint64(t.size())
	switch {
	case t.visit != nil, t.plan.Must, t.stood > 0, size <= t.plan.Fits()/4:
	case !t.o.largeMove:
		t.o.largeMove, t.hasTurn = true, true
	case t.o.c.now-t.began < patience*t.plan.Predict(size):
		t.o.c.after(pieceTime, t.awaitTurn)
		return
	}
	t.round()
}

func (t *trip) stand(still bool) {
	if still && t.stood == 0 {
		t.stood = t.o.c.now
		t.stop()
	} else if !still && t.stood > 0 {
		t.stood = 0
		t.resume()
	}
}

// round sends the memory that the target lacks.
func (t *trip) round() {
	step, _ := t.plan.Next()
	if step == migrator.GiveUp {
		t.finish(false)
		return
	}
	t.stand(step != migrator.Copy || t.plan.EarlyStand() > 0)
	began := t.o.c.now
	s := &stream{from: t.at, to: t.to, bytes: t.unsent(), price: budget.Events{Moved: 1}.Price(), carried: func(bytes float64) { t.bytes += bytes }}
	t.markSent(t.done())
	if step == migrator.Freeze {
		s.then = func() { t.finish(true) }
	} else {
		s.then = func() {
			t.plan.Rounds = append(t.plan.Rounds, t.measure(s, began))
			t.round()
		}
		t.o.c.after(0, func() { t.look(s, began) })
	}
	s.send()
}

// measure describes the round that s sends, and notes the write rate of the worker.
func (t *trip) measure(s *stream, began time.Duration) migrator.Round {
	r := migrator.Round{Size: uint64(s.bytes), Bytes: uint64(s.sent), Took: t.o.c.now - began, Written: uint64(t.unsent())}
	t.writes = agent.Writes{Rate: t.plan.Written(r), At: t.o.date()}
	return r
}

// look stops or continues the worker during a round, as the plan says.
func (t *trip) look(s *stream, began time.Duration) {
	if s.over {
		return
	}
	var stood time.Duration
	if t.stood > 0 {
		stood = max(t.o.c.now-t.stood, 1)
	}
	step, wait := t.plan.Look(t.measure(s, began), stood)
	if step == migrator.GiveUp {
		s.over = true
		t.finish(false)
		return
	}
	t.stand(step == migrator.Stand)
	t.o.c.after(wait, func() { t.look(s, began) })
}

func (t *trip) finish(moved bool) {
	if t.hasTurn {
		t.o.largeMove = false
	}
	t.stand(true) // the end of this stop restarts the parked calls
	t.o.result.Moves++
	if moved {
		t.arrive()
	} else {
		t.o.result.FailedMoves++
	}
	t.moving = false
	t.stand(false)
	t.then(moved, t.bytes)
}

func (t *trip) arrive() {
	o, took := t.o, t.o.c.now-t.began
	if t.to == o.home {
		o.book.Moved(t.id, uint64(t.bytes), true)
		t.visit.end(took)
	} else {
		t.beginVisit(t.began-t.arrived, took)
		o.book.Moved(t.id, uint64(t.bytes), false)
		if o.Job == QueueJob {
			o.Queue.Left(took)
		}
	}
	t.settle(t.to)
}
