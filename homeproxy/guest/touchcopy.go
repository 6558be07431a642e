package guest

import (
	"errors"
	"slices"

	"mosix/homeproxy/hostend"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/tracer"
)

// A touch of a protected guest needs a copy, unless it only reads. This file spares stops and copies (decision 0052).

// delaysTouch reports whether thread tid must wait for a copy. Only a stop shows whether its touch is a load. So it
// is stopped first if that is likely. A wrong guess costs that stop.
func (g *Guest) delaysTouch(tid id.HomePID) bool {
	g.mu.Lock()
	defer g.unlock()
	if g.anchors.areRings() || g.threads.of(tid).habits.ExpectsLoad() {
		return false
	}
	return g.machine.DelaysTouch(tid)
}

// ResumeCopied is Resume after a copy, and closes p. A thread whose touch has waited for the copy may stay
// stopped. The tracer must then call rest, which makes that touch and waits for home.
func (g *Guest) ResumeCopied(p *tracer.Process, number uint64, sent bool) (rest func(), err error) {
	if sent {
		g.Step(func(*hostend.Machine) { g.touches.copy = number })
	}
	t, x := g.awaitedTouch(p, sent)
	if t == nil {
		defer p.Close()
		return nil, g.Resume(p, number, sent)
	}
	end := g.thaw(p, number, sent) // not nil: g.wg delays Close
	for _, other := range p.Held() {
		if other != t {
			err = errors.Join(err, g.letGo(other))
		}
	}
	p.Options, p.Quit = 0, g.stopped // the guest survives the death of this agent in a touch
	var e *agentCall
	failed := kern.SetOptions(t.TID, p.Options)
	if failed == nil {
		e, failed = g.sendTouch(t, x, "")
	}
	return func() {
		defer g.wg.Done()
		defer end()
		defer p.Close()
		if e != nil {
			failed = g.finishTouch(t, x, e)
		}
		failed = errors.Join(failed, g.letGo(t))
		if errors.Is(failed, tracer.ErrGone) {
			g.endTouch()
		} else if failed != nil && !over(failed) {
			g.log.Warn("cannot serve an access to shared memory after a copy", "process", g.Process, "thread", x.TID, "err", failed)
		}
	}, err
}

// awaitedTouch returns a held thread whose touch can follow the copy at once, or nil. For such a thread it adds
// one to g.wg.
func (g *Guest) awaitedTouch(p *tracer.Process, sent bool) (*tracer.Thread, *touch) {
	if !sent || g.anchors.faults == nil {
		return nil, nil
	}
	g.mu.Lock()
	held := g.heldLocked(p.Held()...)
	i := slices.IndexFunc(held, g.frozen.freeze.TouchesAtOnce)
	g.mu.Unlock()
	if i < 0 {
		return nil, nil
	}
	t := p.Held()[i]
	x, why, err := g.touchOf(held[i].TID, t)
	g.mu.Lock()
	defer g.mu.Unlock()
	if t.Halted || why != "" || err != nil || g.stopped() { // serveTouch handles these
		return nil, nil
	}
	g.wg.Add(1)
	return t, x
}
