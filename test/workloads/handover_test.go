package workloads

import (
	"strconv"
	"strings"
	"testing"

	"mosix/homeproxy/guest"
	"mosix/test/cluster"
)

// startRally starts testdata/c/rally.c with a kind of channel, and moves both ends to n2.
func startRally(t *testing.T, c *cluster.Cluster, kind string) *namer {
	n, err := startAnswering(c, "rally")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.in.Close() })
	said, err := n.ask("begin " + kind)
	echo, bad := strconv.Atoi(strings.TrimSpace(said))
	if err != nil || bad != nil {
		t.Fatalf("%v, %s", err, said)
	}
	moveToN2(t, c, n.pid)
	moveToN2(t, c, echo)
	n.ralliesLocally(t, c)
	return n
}

// ralliesLocally makes n exchange messages until its host hands most of them over.
func (n *namer) ralliesLocally(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	untilFew(t, c, n.pid, 100, func() { n.must(t, c, "plain 200") }) // 400 calls without handovers
}

// TestHandover: two guests of one host exchange data there. It overtakes no signal and no data of a
// writer at home. Signals interrupt a read, and a dead reader gets nothing.
func TestHandover(t *testing.T) {
	c := startCaching(t, "rally")
	for _, kind := range []string{"pipe", "unix", "tcp"} {
		t.Run(kind, func(t *testing.T) {
			n := startRally(t, c, kind)
			for _, request := range []string{"mixed 2000", "interrupt 1", "finish " + kind} {
				n.ralliesLocally(t, c)
				n.must(t, c, request)
			}
		})
	}
}

// TestHandoverIsDisturbed: no message is lost or repeated when the host's agent dies at any step of a
// handover. The same holds when home's agent dies, the link breaks, or an end moves.
func TestHandoverIsDisturbed(t *testing.T) {
	c := startCaching(t, "rally")
	n := startRally(t, c, "pipe")
	for _, point := range []string{guest.HandoverPrepared.Name(), guest.HandoverCommitted.Name(), guest.HandoverRead.Name()} {
		crashAt(t, c, "n2", point, func() {
			for !c.Hit("n2", point) && !t.Failed() {
				n.must(t, c, "plain 100")
			}
		})
		n.ralliesLocally(t, c)
	}
	whileDisturbed(t, c, n.pid, 8, func(bool) { n.must(t, c, "plain 100") })
}
