package guest

import (
	"errors"

	"mosix/internal/tracer"
)

// Brake holds threads of a guest that compute, to slow it down. Threads that are in a call continue, so
// a Brake does not wait for home. Its methods must run on one tracer's thread.
type Brake struct {
	g *Guest
	p *tracer.Process
}

// OpenBrake returns a Brake that holds no thread yet. No signal reaches g until Release is called.
func OpenBrake(g *Guest) (*Brake, error) {
	p, err := tracer.OpenGuest(g.PID, g.code)
	if err != nil {
		return nil, err
	}
	p.Region, p.Quit, p.Impatient = g.Region, g.stopped, true
	g.traceMu.Lock()
	return &Brake{g, p}, nil
}

// Holds reports whether b holds any thread.
func (b *Brake) Holds() bool { return len(b.p.Held()) > 0 }

// Stop stops the thread with this host TID, unless it is in a call.
func (b *Brake) Stop(host int) error {
	g := b.g
	g.mu.Lock()
	tid := g.threads.onHost(host).tid
	computes := tid != 0 && g.calls[tid] == nil
	g.mu.Unlock()
	if !computes {
		return nil
	}
	t, err := b.p.SeizeWith(host, func() error { return g.unblock(host) })
	g.mu.Lock()
	g.threads.onHost(host).stopping = false
	g.mu.Unlock()
	if err == nil {
		g.restartUnnotified(t)
	}
	return err
}

// Release lets the threads continue, and ends b.
func (b *Brake) Release() error {
	defer b.p.Close()
	defer b.g.traceMu.Unlock()
	return release(b.g, b.p)
}

// release makes the held threads of p queue the waiting signals, and then lets them go. So no thread
// sees the result of a call before a signal that is older. The caller holds traceMu.
func release(g *Guest, p *tracer.Process) (err error) {
	sigs, later := queueWaiting(g, p)
	if len(later) == 0 {
		g.Unsettle(p.Held()...)
	}
	for _, t := range p.Held() {
		if failed := g.letGo(t); !over(failed) {
			err = errors.Join(err, failed)
		}
	}
	g.requeue(later)
	g.pokeWaiters(sigs)
	return err
}

// queueWaiting makes the held threads of p queue the waiting signals sigs. The caller holds traceMu, and
// must pass later to requeue.
func queueWaiting(g *Guest, p *tracer.Process) (sigs, later []signal) {
	sigs = takeSignals(g)
	later = sigs
	for _, t := range p.Held() {
		later = g.queue(t, later, false)
	}
	return sigs, later
}
