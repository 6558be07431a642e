package stay

import (
	"slices"
	"time"

	"mosix/internal/id"
)

// A guest has one connection at a time. Its events are BeginAttach, Leased once or twice, Attached,
// Renewed many times, and Detached. A lease counts from the moment at which the host asked for it,
// so it always ends earlier here than at home.

type connection uint8

const (
	detached connection = iota
	attaching
	connected
)

// lastMoment is the rest of its lease that a guest needs in order to attach or to be copied. Each
// attach makes home wait longer, which is useless if the guest is killed a moment later.
const lastMoment = time.Second

// mayExtend says why the guest must not get a lease from a new connection. After an attach, home
// would send signals to a frozen guest, or wait for one that is gone.
func (g *guest) mayExtend(rest time.Duration) error {
	switch {
	case g.phase == Gone:
		return ErrDismissed
	case g.phase.In(Frozen, Sent, Fenced):
		return ErrOnItsWay
	case g.leaseEnd-g.m.now <= rest:
		return ErrLeaseEnds
	}
	return nil
}

// BeginAttach asks whether the driver may connect to home, or send the Attach frame.
type BeginAttach struct{}

func (BeginAttach) atHost(g *guest) error {
	if err := g.mayExtend(lastMoment); err != nil {
		return err
	}
	g.connection = attaching
	return nil
}

// Leased says that home has granted a lease during an attach. The driver confirms it unless it is refused.
type Leased struct {
	End    Time
	Short  bool
	Family []id.HomePID // the relatives that get it too
}

func (e Leased) atHost(g *guest) error {
	if g.connection != attaching {
		return ErrStale
	}
	for _, x := range *g.family {
		if slices.Contains(e.Family, x.process.PID) && x.mayExtend(lastMoment/4) == nil {
			x.setLease(max(e.End, x.leaseEnd))
		}
	}
	if err := g.mayExtend(lastMoment / 4); err != nil {
		return err
	}
	if e.Short { // it may have the long one through a relative
		g.setLease(max(e.End, g.leaseEnd))
	} else {
		g.setLease(e.End)
	}
	return nil
}

// Attached asks whether the guest's calls may use the connection, after the long lease is confirmed.
type Attached struct{}

func (Attached) atHost(g *guest) error {
	if g.connection != attaching {
		return ErrStale
	}
	g.connection = connected
	g.do(Use{})
	return nil
}

// Renewed says that home has granted the lease for which the host asked at the time Asked.
type Renewed struct {
	Asked Time
	Lease time.Duration
}

func (e Renewed) atHost(g *guest) error {
	if g.connection != connected { // home may count on a shortened lease
		return ErrStale
	}
	wasShort := g.leaseEnd <= e.Asked+g.m.leases.Short
	g.setLease(e.Asked + e.Lease)
	if wasShort && e.Lease > g.m.leases.Short {
		g.do(ConfirmLease{})
	}
	return nil
}

// Detached says that the connection has ended, or that the attach has failed.
type Detached struct{}

func (Detached) atHost(g *guest) error {
	g.hangUp()
	return nil
}

// HomeMoved says that home has another address. A homecoming keeps the connection that it needs.
type HomeMoved struct{}

func (HomeMoved) atHost(g *guest) error {
	if g.connection == connected && g.phase.In(Running, Copying) {
		g.hangUp()
	}
	return nil
}

func (g *guest) hangUp() {
	if g.connection == connected {
		g.do(HangUp{})
	}
	g.connection = detached
	g.turn.granted = false
	g.cancelCopy("the connection to home has ended")
}

func (g *guest) setLease(end Time) {
	g.leaseEnd = end
	g.do(SetLease{end})
}
