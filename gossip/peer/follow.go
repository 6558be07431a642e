package peer

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"
)

const (
	lookEvery   = 2 * time.Second // interval of looks at the network interfaces
	leastSleep  = 5 * time.Second // a longer gap between two looks counts as a sleep of the machine
	retractTime = time.Second     // how long retract waits for the answers of members
)

// followNetwork announces the best address until ctx ends, also by mDNS. at is the first one. It
// wakes joinForever after a change of the address, an outage of its link, or a sleep.
func (p *Peer) followNetwork(ctx context.Context, at place) {
	server := p.announce()
	defer func() { shutdown(server) }()
	r := roaming{at: at}
	online := true
	for {
		before := time.Now().Round(0) // the monotonic clock stands still during a sleep
		if !p.o.Tick.Sleep(ctx, lookEvery) {
			return
		}
		interrupted := !online || time.Since(before) > leastSleep
		if !p.fixed() {
			online = p.look(ctx, &r)
		}
		moved := p.moveTo(ctx, r.at)
		if moved || interrupted && online {
			select {
			case p.rejoin <- struct{}{}:
			default:
			}
			shutdown(server)
			server = p.announce()
		}
	}
}

// look shows r the network, and reports whether the machine has the address that r has chosen.
func (p *Peer) look(ctx context.Context, r *roaming) (online bool) {
	links, routes, err := network()
	if err != nil {
		p.log.Debug("cannot list the network interfaces; the address stays", "err", err)
		return true
	}
	var members []netip.Addr
	for _, a := range p.others() {
		members = append(members, a.Addr())
	}
	best, ok := towards(ctx, p.resolvedSeeds(), p.o.Config.Port)
	best.rank = rankOf(best.addr, links, routes)
	if !ok {
		best = choose(links, routes, r.at.addr)
	}
	r.look(best, links, members)
	_, online = linkOf(links, r.at.addr)
	return online
}

// others returns the addresses of the other live members.
func (p *Peer) others() []netip.AddrPort {
	alive, _ := p.table.addresses()
	delete(alive, p.Addr())
	return slices.Collect(maps.Keys(alive))
}

// resolvedSeeds returns the last known addresses of the seeds, in the order of the configuration.
// So a failure of DNS does not change the choice of the address.
func (p *Peer) resolvedSeeds() (addrs []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, seed := range p.o.Config.Seeds {
		for _, a := range p.seeds[seed] {
			addrs = append(addrs, a.String())
		}
	}
	return addrs
}

// moveTo starts a new memberlist instance for at, unless one runs there: memberlist cannot change
// its address. It reports whether it has started one.
func (p *Peer) moveTo(ctx context.Context, at place) bool {
	p.listMu.Lock()
	defer p.listMu.Unlock()
	runs := !p.delegate.retired.Load()
	if runs && at.addr == p.Addr().Addr() || p.leaving.Load() || ctx.Err() != nil {
		return false
	}
	if runs {
		p.delegate.retired.Store(true)
		p.retractLocked(ctx)
		p.table.lost()
	}
	if err := p.listenLocked(at); err != nil {
		p.log.Warn("cannot listen at the new address; trying again later", "addr", at.addr.String(), "err", err)
		return false
	}
	return true
}

// retractLocked ends the memberlist instance, and tells each live member. They accept a new address
// only for a node that has died or left, and the old address may still answer their probes.
// Without flagLeaving, they keep serving the processes of this node.
func (p *Peer) retractLocked(ctx context.Context) {
	list := p.list.Load()
	_ = list.Leave(time.Nanosecond) // times out: the round spreads the news instead of a broadcast
	r := p.newRound(nil)
	r.dial(ctx, p.others())
	select {
	case <-r.results():
	case <-time.After(retractTime):
	}
	if err := list.Shutdown(); err != nil {
		p.log.Warn("cannot end membership at the old address", "addr", p.Addr().String(), "err", err)
	}
}
