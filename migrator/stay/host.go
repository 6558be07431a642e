package stay

import (
	"slices"
	"time"

	"mosix/internal/id"
)

// Host is the machine for all guests of one host.
type Host struct {
	leases  Leases
	guests  map[Guest]*guest
	copying map[id.Node]Guest // for each home, the guest that sends a small copy for which nothing waits

	now     Time // of the current step
	actions []HostAction
}

// Guest names a guest. The driver gives each one a new number above 0, because a process can arrive
// again before its last guest is removed.
type Guest uint64

// HostEvent is something that happens to a guest.
type HostEvent interface{ atHost(*guest) error }

type guest struct {
	m       *Host
	id      Guest
	process id.Process
	family  *[]*guest // shared by its members; it lacks those that are Gone
	phase   Phase
	alarm   alarm

	leaseEnd   Time
	connection connection
	protection protection
	turn       turn

	orders    []*homeOrder
	departure *departure // the homecoming that one of its own orders has begun, or nil

	killed   bool // for an order with Yield
	removeAt Time // when it is removed without a word from home, or 0
	death    *death
}

// NewHost returns the machine of a node without guests.
func NewHost(leases Leases) *Host {
	return &Host{leases: leases, guests: map[Guest]*guest{}, copying: map[id.Node]Guest{}}
}

// Step handles an event of a guest. An error refuses the event, but the actions still count.
// An unknown guest counts as Gone.
func (m *Host) Step(of Guest, e HostEvent, now Time) ([]HostAction, error) {
	m.now = now
	m.actions = nil
	g := m.guests[of]
	if g == nil {
		g = &guest{m: m, id: of, phase: Gone}
	}
	err := guarded(func() error {
		err := e.atHost(g)
		g.advance()
		return err
	})
	return m.actions, err
}

// advance does all that has waited for the present state. It follows each event.
func (g *guest) advance() {
	if g.removeAt != 0 && g.m.now >= g.removeAt {
		g.remove()
	}
	g.reportDeath()
	g.pursueOrders()
	if g.phase != Gone && g.alarm.advanceTo(g.deadlines(), g.m.now) {
		g.do(Wake{g.alarm.at})
	}
}

func (g *guest) deadlines() []Time {
	all := []Time{g.removeAt}
	if g.death != nil {
		all = append(all, g.death.next)
	}
	for _, o := range g.orders {
		all = append(all, o.retry)
	}
	return all
}

func (g *guest) do(t HostTask) { g.m.actions = append(g.m.actions, HostAction{g.id, t}) }

// change is the only way from one phase to another.
func (g *guest) change(to Phase) {
	mustAllow(HostPhases, g.phase, to)
	g.phase = to
}

func (Tick) atHost(g *guest) error {
	g.alarm.tick(g.m.now)
	return nil
}

// Arrive begins a stay after Commit, or continues that of an earlier agent. All members of a family
// arrive before any other event of theirs.
type Arrive struct {
	Process  id.Process
	With     Guest // a member of its family that has arrived, or 0
	LeaseEnd Time
	// Protected is false for the guest of an earlier agent, until home says otherwise.
	Protected bool
}

func (e Arrive) atHost(g *guest) error {
	g.phase = Running
	g.process = e.Process
	g.leaseEnd = e.LeaseEnd
	if e.Protected {
		g.protection = protectionOn
	}
	g.family = new([]*guest)
	if relative, ok := g.m.guests[e.With]; ok {
		g.family = relative.family
	}
	*g.family = append(*g.family, g)
	g.m.guests[g.id] = g
	return nil
}

// deathAgain is the time between two reports of a guest's end.
const deathAgain = 300 * time.Millisecond

type death struct {
	status int
	next   Time // of the next report
	until  Time
}

// Died says that the guest has ended within its lease. The host repeats the wait status until home
// dismisses the guest, or is out of reach after that lease.
type Died struct{ Status int }

func (e Died) atHost(g *guest) error {
	g.death = &death{status: e.Status, until: g.leaseEnd}
	return nil
}

func (g *guest) reportDeath() {
	d := g.death
	if d == nil || g.phase == Gone || g.m.now < d.next {
		return
	}
	d.next = g.m.now + deathAgain
	if g.connection == connected {
		g.do(SendDied{d.status})
	} else if g.m.now > d.until {
		g.do(WarnStatusLost{d.status})
		g.remove()
	}
}

// Dismiss ends the stay: home has sent Kill, the keeper has acted on the lease, or the guest could not start.
type Dismiss struct{}

func (Dismiss) atHost(g *guest) error {
	g.remove()
	return nil
}

func (g *guest) remove() {
	if g.phase == Gone {
		return
	}
	g.hangUp()
	g.change(Gone)
	*g.family = slices.DeleteFunc(*g.family, func(x *guest) bool { return x == g })
	g.do(Remove{})
}

// Removed follows Remove, after CopyEnded or MoveEnded if one of them was due.
type Removed struct{}

func (Removed) atHost(g *guest) error {
	delete(g.m.guests, g.id)
	return nil
}

// GuestView describes a guest.
type GuestView struct {
	Phase      Phase
	LeaseEnd   Time
	Protected  bool
	AwaitsTurn bool
	CallWaits  bool // for that turn
}

// View describes a guest, and changes nothing.
func (m *Host) View(of Guest) GuestView {
	g := m.guests[of]
	if g == nil {
		return GuestView{Phase: Gone}
	}
	return GuestView{
		Phase:      g.phase,
		LeaseEnd:   g.leaseEnd,
		Protected:  g.protection == protectionOn,
		AwaitsTurn: g.turn.asked != 0,
		CallWaits:  g.turn.callSince != 0,
	}
}
