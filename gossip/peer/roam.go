package peer

import (
	"net/netip"
	"slices"
)

// Numbers of looks in a row at which an address must be the best one before it is announced.
const (
	looksSettled = 3
	looksWary    = 15
)

// roaming decides when a node announces another address. It counts looks at the network instead
// of time, so a sleep does not count.
type roaming struct {
	at     place      // the announced address
	age    int        // looks since the last change
	moved  bool       // at is not the first address
	shaky  netip.Addr // was replaced soon after its announcement, as with a loose cable
	next   netip.Addr // the best address at the last look
	streak int        // looks in a row at which next was the best
}

// look sets r.at to best if the time for that has come. members are the other live nodes.
func (r *roaming) look(best place, links []link, members []netip.Addr) {
	if best.addr != r.next {
		r.next, r.streak = best.addr, 0
	}
	r.streak++
	r.age++
	if best.addr == r.at.addr {
		r.at = best
		return
	}
	if !r.isDue(best, links, members) {
		return
	}
	r.shaky = netip.Addr{}
	if r.moved && r.age < looksWary {
		r.shaky = r.at.addr
	}
	r.at, r.age, r.moved = best, 0, true
}

func (r *roaming) isDue(best place, links []link, members []netip.Addr) bool {
	old, present := linkOf(links, r.at.addr)
	next, _ := linkOf(links, best.addr)
	switch {
	case !present && best.rank <= r.at.rank:
		return true
	case !present: // VPNs and bridges stay up while the real link is down for a sleep
		return best.rank < byBridge && r.streak >= looksWary
	case best.rank == byNothing:
		return false
	case len(members) == 0 && best.rank < r.at.rank:
		return true
	case leadsAway(old, next, members):
		return false
	case best.addr == r.shaky:
		return r.streak >= looksWary
	}
	return r.streak >= looksSettled
}

// leadsAway reports whether all members are in the subnets of old, and none in those of next. They
// may then have no route to next, as with a tethered phone.
func leadsAway(old, next link, members []netip.Addr) bool {
	elsewhere := func(a netip.Addr) bool { return !old.covers(a) || next.covers(a) }
	return len(members) > 0 && !slices.ContainsFunc(members, elsewhere)
}
