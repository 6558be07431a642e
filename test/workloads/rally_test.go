package workloads

import (
	"strconv"
	"strings"
	"testing"

	"mosix/test/cluster"
	"mosix/test/soak"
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
	return n
}

// TestRally: two guests of one host exchange data. It overtakes no signal and no data of a writer at
// home. Signals interrupt a read, and a dead reader gets nothing.
func TestRally(t *testing.T) {
	cluster.Parallel(t)
	// With protection, each of these thousands of messages would wait for copies.
	c := startCaching(t, unprotected, "rally")
	for _, kind := range []string{"pipe", "unix", "tcp"} {
		t.Run(kind, func(t *testing.T) {
			n := startRally(t, c, kind)
			for _, request := range []string{soak.Size("mixed 500", "mixed 2000"), "interrupt 1", "finish " + kind} {
				n.must(t, c, request)
			}
		})
	}
}

// TestRallyIsDisturbed: no message is lost or repeated when an agent dies, the link breaks, or an end
// moves.
func TestRallyIsDisturbed(t *testing.T) {
	bothWays(t, testRallyIsDisturbed) // after a crash, a protected guest may continue at home
}

func testRallyIsDisturbed(t *testing.T, protect string) {
	c := startCaching(t, protect, "rally")
	n := startRally(t, c, "pipe")
	whileDisturbed(t, c, n.pid, soak.Size(4, 8), func(bool) { n.must(t, c, "plain 100") })
}
