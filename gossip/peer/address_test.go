package peer

import (
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"

	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/test/wait"
)

// TestChoose: interfaces and routes as desktops and servers have them.
func TestChoose(t *testing.T) {
	addrs := func(s ...string) (out []netip.Addr) {
		for _, a := range s {
			out = append(out, netip.MustParseAddr(a))
		}
		return out
	}
	docker := link{index: 2, name: "docker0", kind: "bridge", addrs: addrs("172.17.0.1")}
	virbr := link{index: 3, name: "virbr0", kind: "bridge", addrs: addrs("192.168.122.1")}
	tap := link{index: 4, name: "vnet0", kind: "tuntap", tunnel: true, master: 3}
	eth := link{index: 5, name: "eth0", kind: "device", addrs: addrs("fd00::5", "10.0.0.5")}
	wifi := link{index: 6, name: "wlan0", kind: "device", addrs: addrs("10.0.0.6")}
	vpn := link{index: 7, name: "wg0", kind: "wireguard", tunnel: true, addrs: addrs("10.99.0.7")}
	port := link{index: 8, name: "eth1", kind: "device", master: 9}
	br0 := link{index: 9, name: "br0", kind: "bridge", addrs: addrs("192.168.1.9")}
	six := link{index: 10, name: "eth0", kind: "device", addrs: addrs("2001:db8::10")}
	inner := link{index: 11, name: "eth0", kind: "veth", addrs: addrs("10.200.0.11")}
	for name, c := range map[string]struct {
		links  []link
		routes []route
		want   string
	}{
		"no network":                            {nil, nil, "127.0.0.1"},
		"Docker and libvirt beside the network": {[]link{docker, virbr, tap, eth}, []route{{link: 5, metric: 100}}, "10.0.0.5"},
		"the same without a default route":      {[]link{docker, virbr, tap, eth}, nil, "10.0.0.5"},
		"cable and Wi-Fi":                       {[]link{eth, wifi}, []route{{link: 5, metric: 600}, {link: 6, metric: 100}}, "10.0.0.6"},
		"cable, Wi-Fi with the default route":   {[]link{eth, wifi}, []route{{link: 6, metric: 600}}, "10.0.0.6"},
		"a VPN has taken the default route":     {[]link{vpn, eth}, []route{{link: 7, metric: 50}, {link: 5, metric: 100}}, "10.0.0.5"},
		"only the VPN has a default route":      {[]link{vpn, eth}, []route{{link: 7, metric: 50}}, "10.0.0.5"},
		"only a VPN":                            {[]link{docker, vpn}, []route{{link: 7, metric: 50}}, "10.99.0.7"},
		"a bridge is the main interface":        {[]link{docker, port, br0}, []route{{link: 9}}, "192.168.1.9"},
		"a bridge without a default route":      {[]link{docker, port, br0}, nil, "192.168.1.9"},
		"only IPv6, beside Docker":              {[]link{docker, six}, []route{{link: 10, metric: 100, ipv6: true}}, "2001:db8::10"},
		"IPv4 by cable, IPv6 by Wi-Fi":          {[]link{six, wifi}, []route{{link: 10, ipv6: true}, {link: 6, metric: 600}}, "10.0.0.6"},
		"in a container":                        {[]link{inner}, []route{{link: 11}}, "10.200.0.11"},
		"in a container without a route":        {[]link{docker, inner}, nil, "10.200.0.11"},
		"only Docker":                           {[]link{docker}, nil, "172.17.0.1"},
	} {
		if got := choose(c.links, c.routes, netip.Addr{}); got.addr.String() != c.want || got.why == "" || strings.HasSuffix(got.why, ": ") {
			t.Errorf("%s: %v (%s), want %s", name, got.addr, got.why, c.want)
		}
	}
}

// ownNetwork runs the test again, in a network namespace of its own. It reports whether this is that run.
func ownNetwork(t *testing.T) bool {
	t.Helper()
	const inside = "MOSIX_TEST_OWN_NETWORK"
	feature.Need(t, feature.Networks)
	if os.Getenv(inside) != "" {
		return true
	}
	cmd := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), inside+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	return false
}

// plug adds a cable, with the addresses at the end called name.
func plug(t *testing.T, name string, addrs ...string) netlink.Link {
	t.Helper()
	if err := netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: name}, PeerName: name + "-far"}); err != nil {
		t.Fatal(err)
	}
	for _, n := range []string{name + "-far", name} { // both, so that the other end has a carrier
		l, err := netlink.LinkByName(n)
		if err == nil {
			err = netlink.LinkSetUp(l)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	l, err := netlink.LinkByName(name)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range addrs {
		change(t, netlink.AddrAdd, l, a)
	}
	return l
}

func change(t *testing.T, do func(netlink.Link, *netlink.Addr) error, l netlink.Link, addr string) {
	t.Helper()
	a, err := netlink.ParseAddr(addr)
	if err == nil {
		err = do(l, a)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func loopbackUp(t *testing.T) {
	t.Helper()
	lo, err := netlink.LinkByName("lo")
	if err == nil {
		err = netlink.LinkSetUp(lo)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestAddressFollowsTheNetwork: an agent may start before the network, and a laptop is carried from one to the next.
func TestAddressFollowsTheNetwork(t *testing.T) {
	if !ownNetwork(t) {
		return
	}
	loopbackUp(t)
	c := newCluster(t)
	n1 := c.startAs(c.identity(c.authority, "n1"), config.Config{Port: 7950}, nil)
	if got := n1.Addr().String(); got != "127.0.0.1:7950" {
		t.Fatalf("without a network it announces %s", got)
	}
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "docker0"}}
	if err := netlink.LinkAdd(bridge); err != nil {
		t.Fatal(err)
	}
	change(t, netlink.AddrAdd, bridge, "172.17.0.1/16")
	container := plug(t, "container")
	if err := netlink.LinkSetMaster(container, bridge); err != nil {
		t.Fatal(err)
	}
	lan := plug(t, "lan", "10.9.8.1/24")
	plug(t, "other", "10.9.7.2/24") // n2's
	if err := netlink.LinkSetUp(bridge); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "it announces the address of the local network", func() bool { return n1.Addr().String() == "10.9.8.1:7950" })

	c.seeds = []string{"10.9.8.1"} // without a port, and this node has another one
	n2 := c.startAs(c.identity(c.authority, "n2"), config.Config{Bind: "10.9.7.2", Port: 7946}, nil)
	wait.For(t, "both see each other", allAlive(n1, n2))
	change(t, netlink.AddrAdd, lan, "10.9.6.1/24")
	change(t, netlink.AddrDel, lan, "10.9.8.1/24")
	wait.For(t, "n2 knows the new address", func() bool {
		a, ok := n2.Resolve("n1")
		return ok && a.Host == "10.9.6.1" && allAlive(n1, n2)()
	})
}

// TestPortIsTaken: the message says what to do.
func TestPortIsTaken(t *testing.T) {
	c := newCluster(t)
	n1 := c.start("n1")
	_, err := Start(Options{Config: config.Config{Bind: "127.0.0.1", Port: int(n1.Addr().Port())}, Identity: c.identity(c.authority, "n2"), Transport: n1.net})
	if err == nil || !strings.Contains(err.Error(), "in use by another program") || !strings.Contains(err.Error(), "set port in the configuration") {
		t.Error(err)
	}
}
