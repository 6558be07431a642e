package workloads

import (
	"fmt"
	"testing"

	"mosix/test/cluster"
	"mosix/test/soak"
)

// TestLargeTransfers: a read or write of many pieces continues with the right one after an agent has died.
func TestLargeTransfers(t *testing.T) {
	cluster.Parallel(t)
	c, ns := startNamers(t, byDefault)
	ns[1].must(t, c, "bulk data")
	whileDisturbed(t, c, ns[1].pid, soak.Size(4, 9), func(bool) { ns[1].must(t, c, "bulk data") })
}

// TestSignalsAreSentOnce: the next agent does not repeat a sigqueue that home has already made.
func TestSignalsAreSentOnce(t *testing.T) {
	bothWays(t, testSignalsAreSentOnce) // after a crash, a protected guest may continue at home
}

func testSignalsAreSentOnce(t *testing.T, protect string) {
	c, ns := startNamers(t, protect)
	ns[0].must(t, c, "collect 0")
	whileDisturbed(t, c, ns[1].pid, soak.Size(4, 9), func(bool) {
		ns[1].must(t, c, fmt.Sprint("queue ", ns[0].pid))
		ns[0].must(t, c, "collect 200")
	})
}
