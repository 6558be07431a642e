package budget

import (
	"time"

	"mosix/internal/id"
)

// flowKept is how long a Gauge remembers a guest without events. It can explain why a process has come home.
const flowKept = 5 * time.Minute

// Flow has the events of one second, divided into those that protection causes and the others.
type Flow struct {
	Copies, Calls Events
	Work          float64 // CPU seconds on hosts
}

func (f Flow) plus(x Flow) Flow {
	return Flow{f.Copies.plus(x.Copies), f.Calls.plus(x.Calls), f.Work + x.Work}
}

func (f Flow) times(k float64) Flow {
	scale := func(e Events) Events {
		return Events{Calls: k * e.Calls, Copies: k * e.Copies, In: k * e.In, Out: k * e.Out, Relaxed: k * e.Relaxed}
	}
	return Flow{scale(f.Copies), scale(f.Calls), k * f.Work}
}

// CopyPart estimates which part of a guest's waits for home its copies cause. call is the time of a small call.
func (f Flow) CopyPart(bandwidth float64, call time.Duration) float64 {
	if bandwidth <= 0 || f.Copies.In <= 0 {
		return 0
	}
	copies := f.Copies.In/bandwidth + f.Copies.Copies*(copyPrice+call.Seconds())
	calls := (f.Calls.In+f.Calls.Out)/bandwidth + f.Calls.Calls*call.Seconds()
	return copies / (copies + calls)
}

// Gauge measures the Flow of each guest of a home. Only displays use it.
type Gauge struct {
	guests map[id.Process]*reading
	total  Flow
	closed time.Duration
}

type reading struct {
	period, mean Flow
	active       time.Duration // the end of the last period with events
}

// Count records events of p.
func (g *Gauge) Count(p id.Process, f Flow) {
	if g.guests == nil {
		g.guests = map[id.Process]*reading{}
	}
	r := g.guests[p]
	if r == nil {
		r = &reading{}
		g.guests[p] = r
	}
	r.period = r.period.plus(f)
}

// Close ends a period.
func (g *Gauge) Close(now time.Duration) {
	span := now - g.closed
	if span <= 0 {
		return
	}
	kept := fade(span, guestHalfLife)
	g.total, g.closed = Flow{}, now
	for p, r := range g.guests {
		if r.period != (Flow{}) {
			r.active = now
		}
		r.mean = r.mean.times(kept).plus(r.period.times((1 - kept) / span.Seconds()))
		r.period = Flow{}
		g.total = g.total.plus(r.mean)
		if now-r.active > flowKept {
			delete(g.guests, p)
		}
	}
}

// Total returns the recent Flow of all guests.
func (g *Gauge) Total() Flow { return g.total }

// Of returns the recent Flow of p.
func (g *Gauge) Of(p id.Process) Flow {
	r, ok := g.guests[p]
	if !ok {
		return Flow{}
	}
	return r.mean
}
