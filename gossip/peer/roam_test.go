package peer

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/test/wait"
)

// laptop returns the network of a machine on which the links with these letters are up.
func laptop(up string) (links []link, routes []route) {
	for i, x := range []struct {
		letter, kind, prefix string
		metric               int // 0: no default route
	}{
		{"d", "bridge", "172.17.0.1/16", 0},    // docker0
		{"v", "wireguard", "10.99.0.1/24", 50}, // a VPN
		{"e", "device", "10.0.0.4/24", 600},    // as good as the Wi-Fi
		{"w", "device", "10.0.0.2/24", 600},    // Wi-Fi
		{"c", "device", "10.0.0.3/24", 100},    // a cable
		{"p", "device", "192.168.42.2/24", 90}, // a tethered phone
	} {
		if !strings.Contains(up, x.letter) {
			continue
		}
		prefix := netip.MustParsePrefix(x.prefix)
		links = append(links, link{index: i + 1, name: x.letter, kind: x.kind, tunnel: x.kind == "wireguard",
			addrs: []netip.Addr{prefix.Addr()}, nets: []netip.Prefix{prefix}})
		if x.metric > 0 {
			routes = append(routes, route{link: i + 1, metric: x.metric})
		}
	}
	return links, routes
}

func TestRoaming(t *testing.T) {
	long := func(up string) string { return strings.Repeat(" "+up+" ", looksWary) }
	// looks has the links at the start and at each look. want has each change, and the number of its look.
	for name, c := range map[string]struct{ looks, member, want string }{
		"sleep beside Docker":          {"dw" + long("d") + "dw", "", ""},
		"sleep beside a VPN":           {"vw v v v v vw", "", ""},
		"only the VPN remains":         {"vw" + long("v") + "vw", "", "v15 w16"},
		"start before the network":     {"d d dw", "", "w2"},
		"docking and undocking":        {"w wc wc wc w", "10.0.0.9", "c3 w4"},
		"a cable that does not last":   {"w wc wc w wc wc w", "10.0.0.9", ""},
		"a loose cable":                {"w wc wc wc w" + long("wc"), "10.0.0.9", "c3 w4 c19"},
		"an equal link":                {"w" + long("we"), "10.0.0.9", ""},
		"a VPN comes up":               {"w" + long("wv"), "10.1.0.9", ""},
		"a link away from the members": {"w" + long("wp"), "10.0.0.9", ""},
		"members behind a router":      {"w wp wp wp", "10.1.0.9", "p3"},
	} {
		var members []netip.Addr
		if c.member != "" {
			members = append(members, netip.MustParseAddr(c.member))
		}
		looks := strings.Fields(c.looks)
		links, routes := laptop(looks[0])
		r := roaming{at: choose(links, routes, netip.Addr{})}
		var changes []string
		for i, up := range looks[1:] {
			links, routes := laptop(up)
			old := r.at.addr
			r.look(choose(links, routes, old), links, members)
			if r.at.addr != old {
				l, _ := linkOf(links, r.at.addr)
				changes = append(changes, fmt.Sprint(l.name, i+1))
			}
		}
		got := strings.Join(changes, " ")
		if got != c.want {
			t.Errorf("%s: the changes are %q, want %q", name, got, c.want)
		}
	}
}

func defaultRoute(t *testing.T, l netlink.Link, metric int) {
	t.Helper()
	all := &net.IPNet{IP: net.IPv4zero, Mask: net.CIDRMask(0, 32)}
	if err := netlink.RouteAdd(&netlink.Route{LinkIndex: l.Attrs().Index, Dst: all, Priority: metric}); err != nil {
		t.Fatal(err)
	}
}

// TestDocking: all members learn the address of the cable, although that of the Wi-Fi still answers.
// They are more than one broadcast of memberlist reaches directly.
func TestDocking(t *testing.T) {
	t.Parallel()
	if !ownNetwork(t) {
		return
	}
	loopbackUp(t)
	defaultRoute(t, plug(t, "wifi", "10.9.8.1/24"), 600)
	plug(t, "others", "10.9.7.2/24")
	c := newCluster(t)
	n1 := c.startAs(c.identity(c.authority, "n1"), config.Config{Port: 7950}, nil)
	wait.For(t, "n1 announces its Wi-Fi", func() bool { return n1.Addr().String() == "10.9.8.1:7950" })
	nodes := []*node{n1}
	for i := range 10 {
		name := id.Node(fmt.Sprint("desk", i))
		nodes = append(nodes, c.startAs(c.identity(c.authority, name), config.Config{Bind: "10.9.7.2"}, nil))
	}
	wait.For(t, "all see all", allAlive(nodes...))
	defaultRoute(t, plug(t, "cable", "10.9.6.1/24"), 100)
	for _, n := range nodes {
		wait.For(t, "each member knows the cable's address", func() bool {
			a, ok := n.Resolve("n1")
			return ok && a.Host == "10.9.6.1" && allAlive(n1, n)()
		})
	}
}

// TestJoinBesideSilentMachines: one after the other, their timeouts would outlast the test's patience.
func TestJoinBesideSilentMachines(t *testing.T) {
	c := newCluster(t)
	for range 2 * wait.Patience / (5 * time.Second) {
		silent, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer silent.Close()
		c.seeds = append(c.seeds, silent.Addr().String())
	}
	wait.For(t, "both see each other", allAlive(c.start("n1"), c.start("n2")))
}
