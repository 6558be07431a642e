package stay

import (
	"slices"
	"time"

	"mosix/internal/id"
)

// This file has the orders of commands and of the balancer.

const (
	landingTime = 3 * time.Second // see Migrate
	recallAgain = 3 * time.Second
	// recallPause lets the host end a failed homecoming. It ignores a Recall frame until then.
	recallPause = 200 * time.Millisecond
	// recallTime is how long a host may begin further attempts.
	recallTime = time.Minute
)

// Migrate is the order that asks whether a move to a node can begin. Host in the Answer says where
// the process runs. It reserves nothing: a command goes on with Recall, Reserve, or both.
//
// A process runs at home before the driver reports Restored. A user may see its output, and give a
// command at once. So a Patient order waits for up to 3 s while the process is about to run at home.
type Migrate struct {
	Order   Order
	To      id.Node
	Patient bool
}

type migration struct {
	Migrate
	until Time
}

func (e Migrate) atHome(p *process) error {
	p.migrations = append(p.migrations, migration{e, p.m.now + landingTime})
	return nil
}

func (p *process) answerMigrations() {
	where := p.m.node
	if p.hasShadow() {
		where = p.host
	}
	all := p.migrations
	p.migrations = nil
	for _, o := range all {
		lands := p.phase.In(Landing, Ready, Restoring) || p.phase == TakingOver && o.To == p.host
		answer := Answer{Order: o.Order, Host: where}
		switch {
		case lands && o.Patient && p.m.now < o.until:
			p.migrations = append(p.migrations, o)
			continue
		case p.phase == Ended:
			answer.Err = ErrKilled
		case o.To == where && !lands:
			answer.Err = ErrAlreadyThere
		case lands || p.isMoving():
			answer.Err = ErrMoving
		}
		p.do(answer)
	}
}

func (p *process) isMoving() bool {
	return p.homecoming != nil || p.reserved.Order != 0 && p.reserved.For != ToInspect
}

// Purpose says why a process is reserved.
type Purpose string

// The purposes.
const (
	ToLeave   Purpose = "leave"
	ToKeep    Purpose = "keep"    // other moves are refused
	ToInspect Purpose = "inspect" // for a moment; other moves wait
)

// Reserve is the order for the sole right to a process at home, until Release. It fails with ErrAway.
// Behind another reservation it waits if it is Patient, and otherwise fails with ErrMoving.
// A move keeps the right until it has its result. No homecoming or takeover begins before that.
type Reserve struct {
	Order   Order
	For     Purpose
	Patient bool
}

func (e Reserve) atHome(p *process) error {
	p.reservations = append(p.reservations, e)
	return nil
}

func (p *process) answerReservations() {
	all := p.reservations
	p.reservations = nil
	for _, o := range all {
		switch {
		case p.phase == Ended:
			p.answer(o.Order, ErrKilled)
		case p.phase == AtHome:
			p.reserve(o)
		case p.reserved.Order != 0 && o.Patient:
			p.reservations = append(p.reservations, o)
		case p.reserved.Order != 0:
			p.answer(o.Order, ErrMoving)
		default:
			p.answer(o.Order, ErrAway)
		}
	}
}

func (p *process) reserve(o Reserve) {
	if o.For == ToLeave {
		p.change(Leaving)
	} else {
		p.change(Kept)
	}
	p.reserved = o
	p.answer(o.Order, nil)
}

// Release gives back the right that a Reserve has got.
type Release struct{ Order Order }

func (e Release) atHome(p *process) error {
	if e.Order != p.reserved.Order { // the process has ended
		return nil
	}
	p.reserved = Reserve{}
	if p.phase.In(Kept, Leaving, Parked) {
		p.change(AtHome) // forbidden in Parked: Commit or Unpark is missing
	} else {
		p.examineIfInDoubt()
	}
	return nil
}

// Recall is the order to bring a process home. It succeeds when the stay ends in any way, but gets
// ErrKilled if the process was killed. During an outage it fails with an *Outage, unless it is Patient.
// With an error, the Answer has Host, and in Failure the error of the last homecoming.
type Recall struct {
	Order    Order
	Cause    string // for the host
	Optional bool   // it fails with the first homecoming
	Limited  bool   // it fails after a minute, unless a homecoming is under way
	Patient  bool   // it outlasts an outage
}

type recall struct {
	Recall
	began       Time
	sentOn      Conn
	sentAt      Time
	failed      bool // a homecoming has failed since it began
	interrupted bool
	cancelled   bool
}

func (e Recall) atHome(p *process) error {
	if !p.hasShadow() {
		p.answer(e.Order, nil)
		return nil
	}
	p.recalls = append(p.recalls, &recall{Recall: e, began: p.m.now})
	p.examineIfInDoubt()
	return nil
}

func (p *process) pursueRecalls() {
	all := p.recalls
	p.recalls = nil
	for _, r := range all {
		if err := p.whyGiveUp(r); err != nil {
			p.do(Answer{Order: r.Order, Err: err, Host: p.host, Failure: p.failure.err})
			continue
		}
		p.recalls = append(p.recalls, r)
		p.pursue(r)
	}
}

func (p *process) whyGiveUp(r *recall) error {
	waited := p.m.now - r.began
	switch {
	case r.cancelled:
		return ErrCancelled
	case p.homecoming != nil, p.phase == Restoring:
		return nil
	case p.outage() != nil && !r.Patient:
		return p.outage()
	case r.interrupted && (r.failed || waited >= recallAgain): // until then the host may be about to begin
		return ErrInterrupted
	case r.failed && r.Optional:
		return ErrGivenUp
	case r.Limited && waited >= recallTime:
		return ErrTooLate
	}
	return nil
}

func (p *process) pursue(r *recall) {
	if r.interrupted && p.phase == Returning {
		p.do(BreakOff{Offer: p.homecoming.Order, Gentle: true})
	}
	conn, now := p.link.serving, p.m.now
	hostBusy := p.failure.at != 0 && now < p.failure.at+recallPause
	justSent := r.sentOn == conn && now < r.sentAt+recallAgain
	if conn == 0 || !p.isOpen() || hostBusy || justSent {
		return
	}
	r.sentOn = conn
	r.sentAt = now
	p.do(SendRecall{Conn: conn, Cause: r.Cause, Optional: r.Optional})
}

// Interrupt says that the user no longer wants a Recall. Unlike Cancel it breaks the homecoming
// off, and the Answer waits until it is known where the process runs.
type Interrupt struct{ Order Order }

func (e Interrupt) atHome(p *process) error {
	for _, r := range p.recalls {
		r.interrupted = r.interrupted || r.Order == e.Order
	}
	return nil
}

// At home, Cancel ends a waiting Recall or Reserve at once. The other orders have short deadlines.
func (e Cancel) atHome(p *process) error {
	for _, r := range p.recalls {
		r.cancelled = r.cancelled || r.Order == e.Order
	}
	i := slices.IndexFunc(p.reservations, func(o Reserve) bool { return o.Order == e.Order })
	if i >= 0 {
		p.reservations = slices.Delete(p.reservations, i, i+1)
		p.answer(e.Order, ErrCancelled)
	}
	return nil
}

func (p *process) orderDeadlines() (all []Time) {
	for _, o := range p.migrations {
		all = append(all, o.until)
	}
	for _, r := range p.recalls {
		all = append(all, r.sentAt+recallAgain, p.failure.at+recallPause, r.began+recallAgain, r.began+recallTime)
	}
	return all
}
