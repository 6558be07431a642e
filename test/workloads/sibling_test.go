package workloads

import (
	"testing"

	"mosix/node/api"
	"mosix/test/cluster"
)

// TestLeavesRefusedRelative: a process leaves alone if only the move shows that its child cannot come along.
func TestLeavesRefusedRelative(t *testing.T) {
	cluster.Parallel(t)
	c := labWith(t, "sibling", "on")
	for _, child := range []string{"no-acct", "no-futex", "no-rdtsc"} {
		s := startAfter(t, c, "sibling", child)
		if r, err := c.Migrate("n1", cluster.User1, s.pid, "n2", together); err != nil || r.Result != api.ResultMoved {
			t.Errorf("%s: %+v, %v\n%s", child, r, err, c.Says(s.pid))
		}
		s.do("stripe")
	}
}

// TestStoresThatForceCopies: a guest comes home if its stores to anchored memory cost more than it computes.
func TestStoresThatForceCopies(t *testing.T) {
	cluster.Parallel(t)
	s := startAfter(t, labWith(t, "sibling", "on"), "sibling", "plain")
	s.move("n2")
	s.do("store")
	s.is(api.ProcessHome, "1,100 stores")
}

// TestShortRunsStayShared: runs of two pages that a process shares since fork are not copied by its moves.
func TestShortRunsStayShared(t *testing.T) {
	t.Parallel()
	for _, protect := range []string{"on", "off"} { // only the shadow of an unprotected process frees memory
		t.Run(protect, func(t *testing.T) {
			cluster.Parallel(t)
			s := startAfter(t, labWith(t, "sibling", protect), "sibling", "plain")
			s.do("stripe")
			s.move("n2")
			s.do("stripe")
			s.move("home")
			s.do("striped")
		})
	}
}
