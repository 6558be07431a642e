package workloads

import (
	"testing"

	"mosix/node/home"
)

// TestSettledLate: a child runs on its host before home has made a shadow of it. It gets the signal of its
// parent if home is slow, and also if home's agent dies at that time.
func TestSettledLate(t *testing.T) {
	// Only an unprotected guest forks on its host.
	c, ns := startNamers(t, unprotected)
	if err := c.Arm("n1", home.BeforeSettle.Name()+" delay 300ms"); err != nil {
		t.Fatal(err)
	}
	ns[1].must(t, c, "bear 1")
	for _, point := range []string{home.AtBirth.Name(), home.BeforeSettle.Name(), home.AfterSettle.Name()} {
		crashAt(t, c, "n1", point, func() { ns[1].must(t, c, "bear 1") })
	}
	ns[1].must(t, c, "bear 1")
}
