package usage

import (
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/cluster"
)

// TestFirstDays follows two machines from before they join. n2 has no control groups, and later a closed port.
func TestFirstDays(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "first", NoAgents: true, Configure: func(n id.Node, c *config.Config) {
		if n == "n2" {
			c.Cgroup, c.Guests.CPUs = nil, 1
		}
	}})
	n1, n2 := userOn(t, c, "n1"), userOn(t, c, "n2")

	const conf, advice = " --config /tmp/new.toml", `sudo mosixctl cluster init +# or: sudo mosixctl cluster join`
	n1.write("/tmp/new.toml", `state_dir = "/run/new"`)
	for _, l := range []login{n1, n1.root()} {
		l.expect("mosixctl doctor"+conf, 1, `not in a cluster.\s+\$ `+advice+`$`)
	}
	n1.root().expect("mosixctl agent start"+conf, 1, `not in a cluster.*\s+`+advice)
	n1.run("test ! -e /run/new")
	n1.root().expect("mosixd"+conf, 1, `cluster init`)
	n1.root().expect("mosixd --service"+conf, 78, `cluster init`)
	if unit := readSource(t, "packaging/mosixd.service"); !strings.Contains(unit, "mosixd --service\n") || !strings.Contains(unit, "\nRestartPreventExitStatus=78\n") {
		t.Error("systemd would restart this agent for ever")
	}
	n1.expect("mosixctl doctor"+conf, 1, `(?s)`+advice+`.*\$ sudo mosixctl doctor`) // mosixd has made a directory that only root can read

	_, err := c.AgentStart("n1")
	check(t, err)
	n2.root().background(`unshare -m sh -c 'mount -rt tmpfs none /sys/fs/cgroup && exec mosixd --config ` + lab.Root + `/state/mosixd.toml'`)
	n2.await("mosixctl doctor", `PROBLEM +The agent cannot set up the control group for guests`)

	n1.await("mosixctl migrate "+n1.sleeper("guest")+" n2", `moved from`)
	n2.expect(`cat /run/userdb/$(ps -C mosix-guest -o uid= | xargs).user`, 0, `"userName":"mosix-n1-[0-9a-f]{8}".*"locked":true`)
	if _, lacks := n2.try("grep ^passwd:.*systemd /etc/nsswitch.conf"); lacks == 0 {
		n2.expect("ps -C mosix-guest -o user:32=", 0, `^mosix-n1-`)
	}

	// A rule of routing refuses the connections at once, where a firewall would let them time out.
	closed := netlink.NewRule()
	closed.Type, closed.IPProto, closed.Dport = syscall.RTN_PROHIBIT, syscall.IPPROTO_TCP, netlink.NewRulePortRange(7948, 7948)
	n1.run("mosixctl migrate guest home")
	_, err = inNetwork(c, "n1", func() (any, error) { return nil, netlink.RuleAdd(closed) })
	check(t, err)
	n1.await("mosixctl migrate guest n2", `open the TCP ports 7946 to 7948 in its firewall: mosixctl doctor on n2`)
	n1.await("mosixctl doctor", `PROBLEM +n2 is alive, but .* port 7948 .*Open the TCP ports 7946 to 7948`)
	n1.await("mosixctl status", `n2 +alive,unreachable `)
}
