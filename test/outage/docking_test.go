package outage

import (
	"strings"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
)

// TestDockedLaptop: n1 gets a link with a better metric, and loses it again. Its guest and its own
// process away stay where they are, and can come home.
func TestDockedLaptop(t *testing.T) {
	cluster.Parallel(t)
	feature.NeedPrograms(t, "ip")
	// With a copy, a takeover could hide a connection that never returns.
	c := cluster.Start(t, lab.Options{Name: "dock", Nodes: 2, Protect: unprotected, Configure: func(n id.Node, c *config.Config) {
		if n == "n1" {
			c.Bind, c.Seeds = "", nil
		}
	}})
	move := func(home id.Node, pid int, to string) {
		t.Helper()
		r, err := c.Migrate(home, cluster.User1, pid, to)
		if err != nil || r.Result != api.ResultMoved {
			t.Fatalf("move %d@%s to %s: %+v, %v", pid, home, to, r, err)
		}
	}
	announces := func(addr string) {
		t.Helper()
		until(t, c, time.Minute, "n2 sees n1 at "+addr, func() bool {
			n := seenAt(c, "n2", "n1")
			return n.State == api.NodeAlive && strings.HasPrefix(n.Address, addr+":") && seenAt(c, "n1", "n2").State == api.NodeAlive
		})
	}
	own, guest := background(t, c, "n1", "sleep 1000"), background(t, c, "n2", "sleep 1000")
	move("n1", own, "n2")
	move("n2", guest, "n1")
	// The kernel answers for the cable's address on eth0 too.
	asRoot(t, c, "n1", `set -e; ip route add default dev eth0 metric 600
		ip link add cable type veth peer name dock; ip link set dock up; ip link set cable up
		ip address add 10.77.0.51/24 dev cable noprefixroute; ip route add default dev cable metric 100
		ip route add 10.77.0.2 dev eth0 src 10.77.0.51`)
	announces("10.77.0.51")
	until(t, c, time.Minute, "both guests use the cable", func() bool {
		return asRoot(t, c, "n1", "ss -Htn state established src 10.77.0.51 '( sport 7948 or dport 7948 )' | wc -l") == "2"
	})
	asRoot(t, c, "n1", "ip link delete cable")
	announces("10.77.0.1")
	until(t, c, time.Minute, "both hosts answer", func() bool {
		a, errA := c.Process("n1", own)
		b, errB := c.Process("n2", guest)
		return errA == nil && errB == nil && a.SilentSinceUnixMS == 0 && b.SilentSinceUnixMS == 0
	})
	move("n1", own, api.ToHome)
	move("n2", guest, api.ToHome)
}
