package peer

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/mdns"

	"mosix/internal/config"
	"mosix/node/api"
)

const (
	joinAlone = 2 * time.Second  // interval of join attempts while this node is alone
	joinAgain = 15 * time.Second // interval of join attempts while other nodes are alive
	silence   = 5 * time.Second  // joinForever rejoins after this time plus 5 periods without gossip

	knockAgain = time.Minute // interval at which a lone node tries to join other clusters
)

// joinForever tries to join seeds, dead members and nodes that mDNS finds, unless they are known to
// be alive. While this node is alone, it also tries the members that it knew before it started
// (Options.Former). The certificate check rejects nodes of other clusters.
func (p *Peer) joinForever(ctx context.Context) {
	server := p.announce()
	defer func() { shutdown(server) }()
	var knocked time.Time
	for {
		if p.follow(ctx) {
			shutdown(server)
			server = p.announce()
		}
		alive, dead := p.table.addresses()
		// If live members send no gossip, they do not know this node: they may consider it dead, or
		// have its old address. So this node joins up to three of them again.
		forgotten := len(alive) > 1 && time.Since(p.started)-time.Duration(p.heard.Load()) > silence+5*p.period()
		candidates := dead
		if forgotten {
			candidates = slices.Collect(maps.Keys(alive)) // trying dead members would waste time
			p.shuffle(candidates)
			candidates = candidates[:min(3, len(candidates))]
		}
		if len(alive) <= 1 {
			candidates = append(candidates, p.o.Former...)
		}
		seeds := make(map[string][]netip.AddrPort)
		for _, s := range p.o.Config.Seeds {
			seeds[s] = p.lookup(ctx, s, alive)
			candidates = append(candidates, seeds[s]...)
		}
		if p.o.Config.MDNS {
			ours, others, err := p.discover(ctx)
			if err != nil {
				p.log.Debug("mDNS query failed; trying again later", "err", err)
			}
			candidates = append(candidates, ours...)
			// A node that is alone may have been admitted by the wrong authority. It tries to join
			// nodes of other clusters, so both sides report the problem.
			if len(alive) <= 1 && time.Since(knocked) > knockAgain {
				knocked = time.Now()
				candidates = append(candidates, others[:min(3, len(others))]...)
			}
		}
		tried := make(map[netip.AddrPort]error)
		for _, a := range candidates {
			if ctx.Err() != nil {
				return
			}
			if _, again := tried[a]; alive[a] && !forgotten || again || a == p.Addr() {
				continue
			}
			_, tried[a] = p.list.Load().Join([]string{a.String()})
			if err := tried[a]; err != nil {
				p.log.Debug("cannot join the node at this address; trying again later", "addr", a.String(), "err", err)
				if isKeyError(err.Error()) {
					p.problems.otherKey(a.Addr().String())
				}
			}
		}
		for s, addrs := range seeds {
			p.judgeSeed(s, addrs, tried)
		}
		pause := joinAgain
		if len(alive) <= 1 || forgotten {
			pause = joinAlone
		}
		if !p.pause(ctx, pause) {
			return
		}
	}
}

// judgeSeed notes a problem if no node has answered at any address of the seed.
func (p *Peer) judgeSeed(seed string, addrs []netip.AddrPort, tried map[netip.AddrPort]error) {
	if len(addrs) == 0 {
		return // lookup has noted the problem
	}
	var why []string
	for _, a := range addrs {
		err, asked := tried[a]
		if !asked || err == nil || isKeyError(err.Error()) || strings.Contains(err.Error(), "is not a member") {
			// The seed answers. If it belongs to another cluster, that is reported separately.
			p.problems.solved("seed " + seed)
			return
		}
		why = append(why, fmt.Sprintf("%s: %s", a, dialError(err)))
	}
	p.problems.note("seed "+seed, api.Warning{What: api.WarnSeed, Text: fmt.Sprintf(
		"The seed %q does not answer (%s). Start mosixd there, or open its ports: UDP and TCP %d, TCP %d and %d.", seed, strings.Join(why, "; "), addrs[0].Port(), addrs[0].Port()+1, addrs[0].Port()+2)})
}

// dialError returns the last part of memberlist's error for a failed connection. The rest repeats
// the address.
func dialError(err error) string {
	text := strings.TrimSpace(err.Error())
	if i := strings.LastIndex(text, ": "); i >= 0 {
		text = text[i+2:]
	}
	return text
}

// pause waits for d, or until this node loses its address. It returns false if ctx has ended.
func (p *Peer) pause(ctx context.Context, d time.Duration) bool {
	end := time.Now().Add(d)
	for {
		select {
		case <-ctx.Done():
			return false
		case <-p.o.Tick.After(min(joinAlone, time.Until(end))):
		}
		if !time.Now().Before(end) || !p.fixed() && !present(p.Addr().Addr()) {
			return true
		}
	}
}

func shutdown(s *mdns.Server) {
	if s != nil {
		_ = s.Shutdown() // Shutdown closes the sockets even if it fails
	}
}

func (p *Peer) shuffle(a []netip.AddrPort) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.o.Rand.Shuffle(len(a), func(i, j int) { a[i], a[j] = a[j], a[i] })
}

// lookup returns the addresses of a seed. If the seed names no port, each IP address is combined
// with this node's port and the default ports. If a member is alive at one of these ports, only
// that port is used.
func (p *Peer) lookup(ctx context.Context, seed string, alive map[netip.AddrPort]bool) []netip.AddrPort {
	host, name, err := net.SplitHostPort(seed)
	ports := []uint16{p.Addr().Port()}
	for _, port := range []uint16{config.Port, config.NewPort} {
		if port != ports[0] {
			ports = append(ports, port)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err != nil {
		host = strings.Trim(seed, "[]")
	} else {
		n, err := net.DefaultResolver.LookupPort(ctx, "tcp", name)
		if err != nil {
			p.problems.note("seed "+seed, api.Warning{What: api.WarnSeed, Text: fmt.Sprintf("The seed %q has an invalid port: %v. Correct seeds in the configuration.", seed, err)})
			return nil
		}
		ports = []uint16{uint16(n)}
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		p.problems.note("seed "+seed, api.Warning{What: api.WarnSeed, Text: fmt.Sprintf("The name of the seed %q cannot be resolved: %v. Correct seeds in the configuration, or check DNS.", seed, err)})
		return nil
	}
	var out []netip.AddrPort
	for _, ip := range ips {
		var all []netip.AddrPort
		for _, port := range ports {
			all = append(all, netip.AddrPortFrom(ip.Unmap(), port))
		}
		if i := slices.IndexFunc(all, func(a netip.AddrPort) bool { return alive[a] }); i >= 0 {
			all = all[i : i+1]
		}
		out = append(out, all...)
	}
	return out
}
