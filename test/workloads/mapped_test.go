package workloads

import (
	"testing"

	"mosix/ferry"
	"mosix/test/cluster"
)

// TestMappedDuringMove: a process maps a file while it is copied, and shares it with another process. It
// must not take a copy along, or one of the two writes would be lost.
func TestMappedDuringMove(t *testing.T) {
	c, ns := startNamers(t)
	other, mover := ns[0], ns[3]
	other.must(t, c, "create shared") // with the letter x
	other.must(t, c, "map shared")
	blockAt(t, c, "n1", ferry.AtPlant.Name(), func() { moveToN2(t, c, mover.pid) }, func() error {
		if _, err := mover.ask("map shared"); err != nil {
			return err
		}
		return c.Disarm("n1")
	})
	other.must(t, c, "poke shared")
	mover.must(t, c, "poke shared")
	_, _ = c.Migrate("n1", cluster.User1, mover.pid, "home") // it may be there already
	if got, err := c.Shell("n1", cluster.User1, "cat shared"); err != nil || got != "z" {
		t.Errorf("two increments of x give %q, %v", got, err)
	}
}
