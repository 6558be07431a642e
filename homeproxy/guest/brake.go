package guest

import (
	"errors"

	"mosix/homeproxy/hostend"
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
	p, err := g.open()
	if err != nil {
		return nil, err
	}
	if p.Impatient = true; !g.borrow() {
		p.Close()
		return nil, tracer.ErrGone
	}
	return &Brake{g, p}, nil
}

// Holds reports whether b holds any thread.
func (b *Brake) Holds() bool { return len(b.p.Held()) > 0 }

// Stop stops the thread with this host TID, unless it is in a call.
func (b *Brake) Stop(host int) (err error) {
	if b.g.Is(func(m *hostend.Machine) bool { return m.Choose(b.g.threads.onHost(host).tid) }) {
		_, err = b.g.seize(b.p, host)
	}
	return err
}

// Release lets the threads continue, and ends b.
func (b *Brake) Release() (err error) {
	defer b.g.giveBack(true)
	defer b.p.Close()
	b.g.queue(nil, b.p.Held()...)
	for _, t := range b.p.Held() {
		if failed := b.g.letGo(t); !over(failed) {
			err = errors.Join(err, failed)
		}
	}
	return err
}
