package stay

import (
	"slices"
	"time"

	"mosix/migrator"
)

// This file sends guests home. A family makes one homecoming at a time, and never beside a copy.

// Effort says how hard a host tries to send a guest home.
type Effort string

// The efforts. All but Once wait behind a homecoming that is under way.
const (
	// Once makes one attempt, or fails with ErrOnItsWay. Cancel breaks it off until the freeze.
	Once Effort = "once"
	// Next makes one attempt. Cancel ends only its wait.
	Next Effort = "next"
	// Insist tries until it succeeds, with growing pauses. A call of the guest needs home.
	Insist Effort = "insist"
	// Yield freezes the guest first, because the owner wants the machine. A protected guest tries until
	// Cancel, which kills it. An unprotected guest ignores Cancel, and gets two attempts. A frozen move does
	// not survive a stall of the link, so the second attempt sends memory while the guest runs.
	Yield Effort = "yield"
)

const (
	firstPause   = 50 * time.Millisecond
	longestPause = 2 * time.Second
	// killedTime is how long the host tries to report a guest that it has killed. Home takes over
	// after a silence too.
	killedTime = time.Second
)

// GoHome is the order to send a guest home with its family. It succeeds when the guest can no longer
// run here: it is at home, has ended, or is Fenced.
type GoHome struct {
	Order    Order
	Effort   Effort
	Cause    string // for home
	Optional bool   // see SendHome
}

type homeOrder struct {
	GoHome
	retry    Time // of the next attempt
	pause    time.Duration
	overdue  bool // a Yield has got Cancel
	lastShot bool // the next attempt is the second one of an unprotected Yield
}

// departure is a homecoming under way.
type departure struct {
	order     *homeOrder
	members   []*guest
	protected bool // at its start
}

func (e GoHome) atHost(g *guest) error {
	if e.Effort == Once && g.phase.In(Cancelling, Sending, Frozen, Sent) {
		g.do(Answer{Order: e.Order, Err: ErrOnItsWay})
		return nil
	}
	g.orders = append(g.orders, &homeOrder{GoHome: e, pause: firstPause})
	return nil
}

func (g *guest) finish(o *homeOrder, err error) {
	i := slices.Index(g.orders, o)
	if i >= 0 {
		g.orders = slices.Delete(g.orders, i, i+1)
		g.do(Answer{Order: o.Order, Err: err})
	}
}

func (g *guest) pursueOrders() {
	removed := g.m.guests[g.id] == nil
	for _, o := range slices.Clone(g.orders) {
		if o.overdue && g.phase != Gone { // a new agent may learn of the copy only after Cancel
			g.killIfProtected()
		}
		switch {
		case removed, g.phase == Fenced, g.phase == Gone && g.killed && o.Effort == Yield:
			g.finish(o, nil)
		case g.killed, g.m.now < o.retry:
		case g.phase == Copying:
			g.cancelCopy("the guest goes home")
			g.change(Cancelling)
		case g.phase == Running:
			g.depart(o)
		}
	}
}

// depart begins a homecoming. A family has no copies, so all its members are Running.
func (g *guest) depart(o *homeOrder) {
	d := &departure{order: o, members: slices.Clone(*g.family), protected: g.protection == protectionOn}
	send := SendHome{Cause: o.Cause, Optional: o.Optional, AtOnce: o.Effort == Yield && !o.lastShot}
	for _, x := range d.members {
		x.change(Sending)
		x.turn.granted = false
		send.Members = append(send.Members, x.id)
	}
	g.departure = d
	g.do(send)
}

func (e Cancel) atHost(g *guest) error {
	i := slices.IndexFunc(g.orders, func(o *homeOrder) bool { return o.Order == e.Order })
	if i < 0 || g.phase == Gone {
		return nil
	}
	o := g.orders[i]
	underWay := g.departure != nil && g.departure.order == o
	switch {
	case o.Effort == Yield:
		o.overdue = true
	case !underWay && g.phase.In(Sending, Frozen, Sent):
		g.finish(o, ErrOnItsWay)
	case !underWay:
		g.finish(o, ErrCancelled)
	case o.Effort == Once:
		g.do(CancelMove{Gentle: true})
	}
	return nil
}

func (g *guest) killIfProtected() {
	if g.protection != protectionOn || g.killed {
		return
	}
	g.killed = true
	g.removeAt = g.m.now + killedTime
	g.do(KillGuest{})
	if g.departure != nil { // home has a copy, so it loses nothing if Commit is cut off
		g.do(CancelMove{})
	}
}

// Froze says that all threads of the guest are stopped for the homecoming. It may be repeated.
type Froze struct{}

func (Froze) atHost(g *guest) error {
	if g.phase.In(Frozen, Gone) {
		return nil
	}
	g.change(Frozen)
	if g.connection == attaching { // its lease could arrive after ShortenLease
		g.hangUp()
	}
	return nil
}

// ImageLeaves says that the last image is about to be sent.
type ImageLeaves struct{}

func (ImageLeaves) atHost(g *guest) error {
	if g.phase != Gone {
		g.change(Sent)
		g.hangUp()
	}
	return nil
}

// ShortenLease says that home is ready, and still answers. The driver then tells home, and sends Commit.
type ShortenLease struct{}

func (ShortenLease) atHost(g *guest) error {
	if g.phase == Sent {
		g.setLease(min(g.leaseEnd, g.m.now+g.m.leases.Short))
	}
	return nil
}

// MoveEnded follows SendHome. State is Gone, Stayed, or Committed if home has not answered Commit.
type MoveEnded struct {
	State migrator.State
	Err   error
}

func (e MoveEnded) atHost(g *guest) error {
	d := g.departure
	if d == nil {
		return ErrNotNow
	}
	g.departure = nil
	for _, x := range d.members {
		switch {
		case x.phase == Gone:
		case e.State == migrator.Gone:
			x.remove()
		case e.State == migrator.Committed:
			x.fence()
		default:
			x.change(Running)
			x.do(Reattach{})
		}
	}
	if e.State == migrator.Stayed {
		g.retryOrFail(d, e.Err)
	}
	for _, x := range d.members {
		x.advance()
	}
	return nil
}

func (g *guest) fence() {
	g.change(Fenced)
	if !g.killed {
		g.removeAt = g.m.now + g.m.leases.Short + migrator.Margin
	}
}

func (g *guest) retryOrFail(d *departure, err error) {
	o := d.order
	switch {
	case o.Effort == Insist:
		o.retry = g.m.now + o.pause
		o.pause = min(2*o.pause, longestPause)
	case o.Effort == Yield && d.protected:
		o.retry = g.m.now + firstPause
	case o.Effort == Yield && !o.lastShot:
		o.lastShot = true
	default:
		g.finish(o, err)
	}
}
