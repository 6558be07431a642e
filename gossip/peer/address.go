package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/vishvananda/netlink"

	"mosix/internal/config"
)

// place is the address that this node announces, with the reason for the choice.
type place struct {
	addr netip.Addr
	why  string
	rank int // of its link
}

// link holds the properties of a network interface that matter for the choice of an address.
type link struct {
	index  int
	name   string
	kind   string // as in the output of `ip -d link`; "device" for hardware
	tunnel bool   // point-to-point, no broadcast, or tuntap: usually a VPN
	master int    // index of the bridge or bond that it belongs to
	addrs  []netip.Addr
	nets   []netip.Prefix // all its addresses with their subnets, also those that choose avoids
}

// route is a default route.
type route struct {
	link   int
	metric int
	ipv6   bool
}

// Ranks of links. The link that most likely leads to the other nodes has the lowest rank.
const (
	byRoute   = iota // a local network with the default route
	byWire           // hardware without a default route
	byTunnel         // a VPN with the default route
	byOther          // a veth inside a container, or a VPN, without a default route
	byBridge         // a machine-local network, such as Docker's or libvirt's bridge
	byNothing        // loopback, or a link that is down
)

var reasons = map[int]string{
	byRoute: "it has the default route", byWire: "there is no default route", byTunnel: "only this tunnel has the default route",
	byOther: "no other interface has an address", byBridge: "no other interface has an address",
}

// advertise chooses the address that this node announces. It prefers the configured bind address,
// then the source address of the route to a seed, then an address on the local network.
func advertise(ctx context.Context, c config.Config) (place, error) {
	if c.Bind != "" {
		a, err := netip.ParseAddr(c.Bind)
		if err != nil {
			return place{}, fmt.Errorf("bind = %q is not an IP address", c.Bind)
		}
		if !a.IsUnspecified() {
			return place{addr: a.Unmap(), why: "bind names it"}, nil
		}
	}
	at, ok := towards(ctx, c.Seeds, c.Port)
	links, routes, err := network()
	if ok {
		at.rank = rankOf(at.addr, links, routes)
		return at, nil
	}
	if err != nil {
		return place{}, fmt.Errorf("list the network interfaces: %w; set bind in the configuration", err)
	}
	return choose(links, routes, netip.Addr{}), nil
}

// towards returns the source address of the route to the first seed that has one, without its rank.
func towards(ctx context.Context, seeds []string, port int) (at place, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // the DNS server may not be reachable yet
	defer cancel()
	for _, s := range seeds {
		var d net.Dialer
		conn, err := d.DialContext(ctx, "udp", withPort(s, port)) // sends nothing: the kernel only looks up the route
		if err != nil {
			continue
		}
		a := conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap().WithZone("")
		conn.Close()
		if !a.IsLoopback() {
			return place{addr: a, why: "the route to the seed " + s + " begins there"}, true
		}
	}
	return place{}, false
}

// withPort adds the port to a seed that has none.
func withPort(seed string, port int) string {
	if _, _, err := net.SplitHostPort(seed); err == nil {
		return seed
	}
	return net.JoinHostPort(seed, strconv.Itoa(port))
}

// choose returns the address of the best link. If no link has an address, it returns 127.0.0.1,
// which is enough for a cluster on one machine. Among equally good addresses it keeps current.
func choose(links []link, routes []route, current netip.Addr) place {
	type candidate struct {
		link
		rank, metric, order int
	}
	var all []candidate
	for _, l := range links {
		if len(l.addrs) == 0 {
			continue
		}
		c := candidate{link: l, order: l.index}
		c.rank, c.metric = l.grade(links, routes)
		if slices.Contains(l.addrs, current) {
			c.order = 0
		}
		all = append(all, c)
	}
	if len(all) == 0 {
		return place{netip.AddrFrom4([4]byte{127, 0, 0, 1}), "no other interface has an address", byNothing}
	}
	best := slices.MinFunc(all, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.metric, b.metric), cmp.Compare(a.order, b.order))
	})
	addr := best.addrs[max(slices.IndexFunc(best.addrs, netip.Addr.Is4), 0)] // IPv4, if there is one
	if slices.Contains(best.addrs, current) && current.Is4() == addr.Is4() {
		addr = current
	}
	return place{addr, "interface " + best.name + ": " + reasons[best.rank], best.rank}
}

// grade returns the rank of l, and the metric of its default route if it has one.
func (l link) grade(all []link, routes []route) (rank, metric int) {
	metric, routed := metricOf(l, routes)
	switch {
	case routed && l.tunnel:
		return byTunnel, metric
	case routed:
		return byRoute, metric
	case l.tunnel:
	case l.wired(all):
		return byWire, 0
	case l.kind == "bridge" || l.kind == "dummy":
		return byBridge, 0
	}
	return byOther, 0
}

// rankOf returns the rank of the link that has the address a.
func rankOf(a netip.Addr, links []link, routes []route) int {
	l, ok := linkOf(links, a)
	if !ok {
		return byNothing
	}
	rank, _ := l.grade(links, routes)
	return rank
}

// linkOf returns the link that has the address a.
func linkOf(links []link, a netip.Addr) (l link, ok bool) {
	for _, l := range links {
		if slices.ContainsFunc(l.nets, func(n netip.Prefix) bool { return n.Addr() == a }) {
			return l, true
		}
	}
	return link{}, false
}

// covers reports whether a is in a subnet of l.
func (l link) covers(a netip.Addr) bool {
	return slices.ContainsFunc(l.nets, func(n netip.Prefix) bool { return n.Contains(a) })
}

// metricOf returns the lowest metric of the default routes through l. IPv4 routes rank before IPv6
// routes.
func metricOf(l link, routes []route) (metric int, ok bool) {
	for _, r := range routes {
		m := r.metric
		if r.ipv6 {
			m += 1 << 32
		}
		if r.link == l.index && (!ok || m < metric) {
			metric, ok = m, true
		}
	}
	return metric, ok
}

// wired reports whether l leads out of this machine: hardware, or a bridge, bond or VLAN over
// hardware.
func (l link) wired(all []link) bool {
	if l.kind != "bridge" {
		return slices.Contains([]string{"device", "bond", "team", "vlan", "macvlan", "ipvlan"}, l.kind)
	}
	return slices.ContainsFunc(all, func(port link) bool { return port.master == l.index && port.kind != "bridge" && port.wired(all) })
}

// network reads the interfaces that are up, and the default routes.
func network() (links []link, routes []route, err error) {
	for range 5 {
		if links, routes, err = dump(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break // only ErrDumpInterrupted (the interfaces changed) needs another try
		}
	}
	return links, routes, err
}

func dump() ([]link, []route, error) {
	ls, err := netlink.LinkList()
	if err != nil {
		return nil, nil, err
	}
	var links []link
	for _, l := range ls {
		a := l.Attrs()
		up := a.Flags&net.FlagUp != 0 && (a.OperState == netlink.OperUp || a.OperState == netlink.OperUnknown)
		if !up || a.Flags&net.FlagLoopback != 0 {
			continue
		}
		x := link{index: a.Index, name: a.Name, kind: l.Type(), master: a.MasterIndex}
		// "tuntap" belongs to a VPN or a virtual machine, even if it looks like Ethernet.
		x.tunnel = a.Flags&net.FlagPointToPoint != 0 || a.Flags&net.FlagBroadcast == 0 || x.kind == "tuntap"
		addrs, err := netlink.AddrList(l, netlink.FAMILY_ALL)
		if err != nil {
			return nil, nil, err
		}
		for _, at := range addrs {
			const temporary, deprecated, tentative = 0x01, 0x20, 0x40 // IFA_F_…; for IPv4 0x01 is a secondary address
			ip, _ := netip.AddrFromSlice(at.IP)
			ip = ip.Unmap()
			bits, _ := at.Mask.Size()
			x.nets = append(x.nets, netip.PrefixFrom(ip, bits))
			if ip.IsGlobalUnicast() && at.Flags&(temporary|deprecated|tentative) == 0 {
				x.addrs = append(x.addrs, ip)
			}
		}
		links = append(links, x)
	}
	var routes []route
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		rs, err := netlink.RouteList(nil, family) // routes of the main routing table
		if err != nil {
			return nil, nil, err
		}
		for _, r := range rs {
			if r.Dst != nil && (!r.Dst.IP.IsUnspecified() || !slices.Equal(r.Dst.Mask, make(net.IPMask, len(r.Dst.Mask)))) {
				continue
			}
			x := route{link: r.LinkIndex, metric: r.Priority, ipv6: family == netlink.FAMILY_V6}
			if len(r.MultiPath) > 0 {
				x.link = r.MultiPath[0].LinkIndex
			}
			routes = append(routes, x)
		}
	}
	return links, routes, nil
}
