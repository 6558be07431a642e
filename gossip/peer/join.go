package peer

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/mdns"

	"mosix/internal/config"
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
	var knocked time.Time
	woken := false
	for ctx.Err() == nil {
		alone := len(p.others()) == 0
		// If live members send no gossip, they do not know this node: they may consider it dead, or
		// have its old address.
		quiet := time.Since(p.started) - time.Duration(p.heard.Load())
		forgotten := woken || quiet > silence+5*p.period()
		knock := alone && time.Since(knocked) > knockAgain
		if knock {
			knocked = time.Now()
		}
		woken = p.joinOnce(ctx, forgotten, knock)
		if woken {
			continue
		}
		pause := joinAgain
		if alone || forgotten {
			pause = joinAlone
		}
		select {
		case <-ctx.Done():
		case <-p.rejoin:
			woken = true
		case <-p.o.Tick.After(pause):
		}
	}
}

// joinOnce runs one round, and reports whether p.rejoin has cut it short. If forgotten is set, it
// also joins up to three live members again. knock is for neighbours.
func (p *Peer) joinOnce(ctx context.Context, forgotten, knock bool) (woken bool) {
	alive, known := p.table.addresses()
	skip := alive
	others := p.others()
	if len(others) == 0 {
		known = append(known, p.o.Former...)
	} else if forgotten {
		p.shuffle(others)
		known = append(others[:min(3, len(others))], known...)
		skip = nil
	}
	r := p.newRound(skip)
	r.tasks.Go(func() { r.dial(ctx, known) })
	seeds := make([][]netip.AddrPort, len(p.o.Config.Seeds))
	for i, seed := range p.o.Config.Seeds {
		r.tasks.Go(func() {
			seeds[i] = p.lookup(ctx, seed, alive)
			r.dial(ctx, seeds[i])
		})
	}
	if p.o.Config.MDNS {
		r.tasks.Go(func() { r.dial(ctx, p.neighbours(ctx, knock)) })
	}
	select {
	case <-ctx.Done():
	case <-p.rejoin:
		return true
	case tried := <-r.results():
		for i, seed := range p.o.Config.Seeds {
			p.judgeSeed(seed, seeds[i], tried)
		}
	}
	return false
}

// neighbours returns the nodes of this cluster that mDNS finds. If knock is set, it adds up to three
// of other clusters. If the wrong authority has admitted this node, both sides then report that.
func (p *Peer) neighbours(ctx context.Context, knock bool) []netip.AddrPort {
	ours, others, err := p.discover(ctx)
	if err != nil {
		p.log.Debug("mDNS query failed; trying again later", "err", err)
	}
	if knock {
		return append(ours, others[:min(3, len(others))]...)
	}
	return ours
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
	p.problems.note("seed "+seed, Problem{What: ProblemSeed, Text: fmt.Sprintf(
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
// that port is used. lookup keeps the result in p.seeds.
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
			p.problems.note("seed "+seed, Problem{What: ProblemSeed, Text: fmt.Sprintf("The seed %q has an invalid port: %v. Correct seeds in the configuration.", seed, err)})
			return nil
		}
		ports = []uint16{uint16(n)}
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		p.problems.note("seed "+seed, Problem{What: ProblemSeed, Text: fmt.Sprintf("The name of the seed %q cannot be resolved: %v. Correct seeds in the configuration, or check DNS.", seed, err)})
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
	p.mu.Lock()
	defer p.mu.Unlock()
	p.seeds[seed] = out
	return out
}
