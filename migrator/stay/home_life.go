package stay

import (
	"slices"

	"mosix/internal/id"
	"mosix/migrator"
)

// This file begins and ends a stay, and keeps the record for the next agent.

// State is what a record says about the phase.
type State string

// The states.
const (
	StateParked    State = "parked"    // no guest runs: continue from the image at once
	StateCommitted State = "committed" // continue from the first image when the lease ends
	StateAway      State = "away"      // the image is useless
	StateReturning State = "returning" // from Ready on: continue from the last image when the lease ends
)

// record follows each change of the phase or the lease. A takeover is recorded in the store.
func (p *process) record() {
	r := Record{LeaseEnd: p.leaseEnd}
	switch p.phase {
	case Parked:
		r.State = StateParked
	case Unconfirmed:
		r.State = StateCommitted
	case Away, Returning, Landing:
		r.State = StateAway
	case Ready, Undecided:
		r.State = StateReturning
	case Restoring:
		r.State = StateParked
		r.Alone = true
	default:
		return
	}
	p.do(r)
}

// Agree returns the state that counts for a member of a family with these records. They differ if
// an agent has died between two of them.
func Agree(own State, family []State) State {
	switch {
	case slices.Contains(family, StateAway):
		return StateAway
	case own != StateParked:
		return own
	case slices.Contains(family, StateCommitted), slices.Contains(family, StateReturning):
		return StateCommitted
	}
	return StateParked
}

// Park begins a stay: the process has become a shadow, and its host is ready.
type Park struct {
	Host      id.Node
	Epoch     id.Epoch
	First     id.Process // the first member of its family; zero: it leaves alone
	Protected bool
	WhyNoCopy string
}

func (e Park) atHome(p *process) error {
	mustAllow(HomePhases, p.phase, Parked)
	p.open(e)
	p.leaseEnd = p.m.endOf(p.m.leases.Short)
	p.memory.when = onConnect
	p.change(Parked)
	return nil
}

// Adopt continues the stay of an earlier agent. With StateParked there is no stay to continue.
type Adopt struct {
	Park
	State    State
	LeaseEnd Time
	Taking   bool // the store says that a takeover has begun
}

func (e Adopt) atHome(p *process) error {
	if p.hasShadow() { // a reservation is no reason: a slow adoption can meet a command
		return ErrAway
	}
	p.open(e.Park)
	p.leaseEnd = e.LeaseEnd
	switch {
	case e.Taking:
		p.phase = TakingOver
		p.takeover.why = "an earlier agent has begun to take it over"
	case e.State == StateCommitted:
		p.phase = Unconfirmed
		p.memory.when = onConnect
	case e.State == StateReturning:
		p.phase = Undecided
		p.memory.when = onConnect
	default: // its memory is not freed again, because it may hold a result for the host
		p.phase = Away
	}
	p.m.processes[p.id] = p
	p.examineIfInDoubt()
	return nil
}

func (p *process) open(e Park) {
	p.stay = stay{host: e.Host, epoch: e.Epoch, first: e.First}
	p.silence.heard = p.m.now
	p.inquiry.next = p.m.endOf(p.m.leases.Short)
	if e.Protected {
		p.copy = copyValid
	} else {
		p.whyNone = e.WhyNoCopy
	}
	if e.First != (id.Process{}) {
		p.m.families[familyKey{e.First, e.Epoch}] = append(p.family(), p)
	}
}

// endOf returns when home regards a lease that begins now as ended. The keeper acts earlier.
func (m *Home) endOf(lease Time) Time { return m.now + lease + migrator.Margin }

// Commit says that home is about to send that frame. Each member of a family gets it first.
type Commit struct{}

func (Commit) atHome(p *process) error {
	p.change(Unconfirmed)
	return nil
}

// Unpark says that the move has failed before Commit, or that the host has answered Commit with
// Abort. It is refused with ErrAway if the guest has run nevertheless.
type Unpark struct{}

func (Unpark) atHome(p *process) error {
	if p.hasRun() {
		return ErrAway
	}
	p.close(Leaving, nil)
	return nil
}

// Restored says that the process runs at home. With Regrows it repeats work in which its guest may
// have grown. It then keeps its promised memory until Regrown.
type Restored struct{ Regrows bool }

func (e Restored) atHome(p *process) error {
	if e.Regrows {
		p.m.regrowing[p.id] += p.promised
		p.promised = 0
	}
	p.close(AtHome, nil)
	return nil
}

// ShadowEnded says that the process has ended. Killed: its guest has not ended by itself.
type ShadowEnded struct{ Killed bool }

func (e ShadowEnded) atHome(p *process) error {
	p.end(e)
	return nil
}

func (p *process) end(e ShadowEnded) {
	if p.phase.In(Landing, Ready) { // Commit decides for the whole family, and the others must still run
		p.lateEnd = &e
		return
	}
	if h := p.homecoming; h != nil && !h.accepted {
		h.refuse(ErrNotAway)
	}
	if e.Killed {
		p.close(Ended, ErrKilled)
	} else {
		p.close(Ended, nil)
	}
}

// close ends the stay. Each Recall gets the answer result.
func (p *process) close(to Phase, result error) {
	p.change(to)
	p.disconnect()
	p.leaveHomecoming()
	p.releasePromise()
	p.answerAttaches()
	key := familyKey{p.first, p.epoch}
	p.m.families[key] = slices.DeleteFunc(slices.Clone(p.family()), func(x *process) bool { return x == p })
	if len(p.m.families[key]) == 0 {
		delete(p.m.families, key)
	}
	p.stay = stay{}
	p.do(Close{Ended: to == Ended})
	for _, r := range p.recalls {
		p.answer(r.Order, result)
	}
	p.recalls = nil
}
