package peer

import (
	"testing"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/test/wait"
)

// Nodes without seeds find each other on the local network, and leave another cluster's nodes alone. It needs a network of
// its own: a network namespace, in a process of its own.
func TestNodesFindEachOtherByMDNS(t *testing.T) {
	if !ownNetwork(t) {
		return
	}
	loopbackUp(t)
	// One interface with three addresses stands for a network with three nodes: what is multicast on it reaches all of them.
	plug(t, "lan", "10.9.8.1/24", "10.9.8.2/24", "10.9.8.3/24")
	ours, theirs := newCluster(t), newCluster(t)
	start := func(c *cluster, addr, name string) *node {
		return c.startAs(c.identity(c.authority, id.Node(name)), config.Config{Bind: addr, MDNS: true}, nil)
	}
	other := start(theirs, "10.9.8.3", "other")
	n1, n2 := start(ours, "10.9.8.1", "n1"), start(ours, "10.9.8.2", "n2")
	wait.For(t, "the two nodes of one cluster see each other", allAlive(n1, n2))
	if len(other.Members()) != 1 || n1.state("other") != "" {
		t.Errorf("clusters mixed: %+v, %+v", other.Members(), n1.Members())
	}
	// A node that is alone may have been admitted by the wrong authority: both sides say so.
	wait.For(t, "the node that is alone sees another cluster", other.says(ProblemCluster, "Another cluster runs at 10.9.8."))
	wait.For(t, "the cluster hears of the node that is alone", func() bool {
		return n1.says(ProblemCluster, "10.9.8.3")() || n2.says(ProblemCluster, "10.9.8.3")()
	})
}
