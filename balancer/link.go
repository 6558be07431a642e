package balancer

import (
	"fmt"
	"time"
)

// Link is the network between two nodes. The zero Link stands for one that costs nothing.
type Link struct {
	RoundTrip time.Duration
	Bandwidth float64 // bytes per second
}

// Rates is the traffic of a process with its home, per second of its CPU time.
type Rates struct{ Calls, Bytes, Forks float64 }

// Costs of a guest's traffic on a link without delay or limit.
const (
	callCost = 60 * time.Microsecond
	byteCost = 2e-9                 // seconds
	forkCost = 5 * time.Millisecond // for a fork or a new thread; Protection adds the moves of a fork
)

// Numbers of round trips.
const (
	forkTrips   = 5
	freezeTrips = 4
	moveTrips   = 20 // with the connection, the offer, the clocks and the checksums of files
)

// Call returns the duration of a forwarded call.
func (l Link) Call() time.Duration { return callCost + l.RoundTrip }

// LinkOfCall returns the link on which a forwarded call takes d. Its bandwidth is not known.
func LinkOfCall(d time.Duration) Link { return Link{RoundTrip: max(d-callCost, 0)} }

// Wait returns how long a guest with this traffic waits for home, in seconds per second of CPU time.
func (l Link) Wait(r Rates) float64 {
	return r.Calls*l.Call().Seconds() + max(r.Bytes*byteCost, l.carry(r.Bytes)) + r.Forks*(forkCost+forkTrips*l.RoundTrip).Seconds()
}

// carry returns the seconds that so many bytes take.
func (l Link) carry(bytes float64) float64 {
	if l.Bandwidth <= 0 {
		return 0
	}
	return bytes / l.Bandwidth
}

// Over returns the costs of a move over l. c has those that the processors cause.
func (c Costs) Over(l Link) Costs {
	c.Fixed += moveTrips * l.RoundTrip
	if l.Bandwidth > 0 && (c.Bandwidth <= 0 || l.Bandwidth < c.Bandwidth) {
		c.Bandwidth = l.Bandwidth
	}
	return c
}

// node returns the node with this name, or the zero Node if v does not have it.
func (v View) node(name NodeID) Node {
	for i := range v.Nodes {
		if v.Nodes[i].Name == name {
			return v.Nodes[i]
		}
	}
	return Node{}
}

// surcharge returns how much longer a move of so many bytes takes because of l.
func (v View) surcharge(l Link, bytes uint64) time.Duration {
	return v.Costs.Over(l).Of(bytes) - v.Costs.Of(bytes)
}

// cost returns how long a move of c to t takes. A guest reaches another host through its home.
func (v View) cost(c Candidate, t Node) time.Duration {
	costs := v.Costs.Over(t.Link)
	d := costs.Of(c.travels(costs))
	if home := c.Process.Home; home != v.Self.Name && home != t.Name {
		d += v.surcharge(v.node(home).Link, c.Bytes)
	}
	return d
}

// A process whose memory fits into so many freezes is slowed down for its move (see migrator.Precopy).
const brakedFreezes = 4

// freezesLong returns a reason if a move of c over l would stop it for longer than v.MaxFreeze. The
// freeze sends what the process writes in that time.
func (v View) freezesLong(c Candidate, l Link) string {
	freeze := (freezeTrips * l.RoundTrip).Seconds() + l.carry(min(float64(c.Bytes), c.Written*v.MaxFreeze.Seconds()))
	if v.MaxFreeze == 0 || l.carry(float64(c.Bytes)) <= brakedFreezes*(v.MaxFreeze-freezeTrips*l.RoundTrip).Seconds() || freeze <= v.MaxFreeze.Seconds() {
		return ""
	}
	return fmt.Sprintf("it writes %s of its memory per second, and on a link of %s it would stand still for longer than max_freeze, %v", bytesText(uint64(c.Written)), l, v.MaxFreeze)
}

// paysForBrake reports whether a gain of so many seconds is worth slowing c down for a move from home over l.
// Such a move sends the memory twice while the process hardly runs, and so does its way home.
func (v View) paysForBrake(c Candidate, l Link, gained float64) bool {
	if c.Brief || c.Process.Home != v.Self.Name || freezeTrips*l.RoundTrip >= v.MaxFreeze {
		return false
	}
	oneWay := v.Costs.Over(l).Of(2 * c.Bytes)
	return gained > 2*oneWay.Seconds()
}

func (l Link) String() string {
	return fmt.Sprintf("%.0f Mbit/s and %.1f ms", l.Bandwidth*8e-6, l.RoundTrip.Seconds()*1e3)
}

// phrase returns the end of a sentence that names l, or "" for the zero Link.
func (l Link) phrase() string {
	if l == (Link{}) {
		return ""
	}
	return " over a link of " + l.String()
}

// beats reports whether l is clearly better than other, in one respect at least.
func (l Link) beats(other Link) bool {
	return 2*l.Call() < other.Call() || 2*l.carry(1) < other.carry(1)
}

// beats reports whether a guest may be clearly cheaper on n than on other, whatever their loads are.
func (n Node) beats(other Node) bool {
	return n.Link.beats(other.Link) || other.WholeCopies && !n.WholeCopies
}
