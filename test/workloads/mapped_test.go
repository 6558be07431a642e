package workloads

import (
	"errors"
	"fmt"
	"testing"

	"mosix/ferry"
	"mosix/node/api"
	"mosix/test/cluster"
)

// askDuringMove sends a request to n while it is copied to n2. The move may be refused.
func askDuringMove(t *testing.T, c *cluster.Cluster, n *namer, request string, flags ...string) (result api.MigrateResult) {
	blockAt(t, c, "n1", ferry.AtPlant.Name(), func() { result, _ = c.Migrate("n1", cluster.User1, n.pid, "n2", flags...) }, func() error {
		_, err := n.ask(request)
		return errors.Join(err, c.Disarm("n1"))
	})
	return result
}

// TestMappedDuringMove: a process maps a file while it is copied, and shares it with another process. It
// must not take a copy along, or one of the two writes would be lost. It may have had the file mapped for
// reading before.
func TestMappedDuringMove(t *testing.T) {
	for _, viewed := range []bool{false, true} {
		t.Run(fmt.Sprint("viewed=", viewed), func(t *testing.T) {
			c, ns := startNamers(t)
			other, mover := ns[0], ns[3]
			other.must(t, c, "create shared") // with the letter x
			if viewed {
				mover.must(t, c, "view shared")
			} else {
				other.must(t, c, "map shared")
			}
			if r := askDuringMove(t, c, mover, "map shared"); r.Result != api.ResultMoved {
				t.Fatalf("%+v", r)
			}
			other.must(t, c, "map shared") // unless it has already
			other.must(t, c, "poke shared")
			mover.must(t, c, "poke shared")
			_, _ = c.Migrate("n1", cluster.User1, mover.pid, "home") // it may be there already
			if got, err := c.Shell("n1", cluster.User1, "cat shared"); err != nil || got != "z" {
				t.Errorf("two increments of x give %q, %v", got, err)
			}
		})
	}
}

// TestViewedDuringMove: while it is copied, a process maps a file for reading that another process writes
// through a mapping. It must see these writes.
func TestViewedDuringMove(t *testing.T) {
	c, ns := startNamers(t)
	other, mover := ns[0], ns[3]
	other.must(t, c, "create shared")
	other.must(t, c, "map shared")
	askDuringMove(t, c, mover, "view shared")
	other.must(t, c, "poke shared")
	if got, err := mover.ask("viewed shared"); err != nil || got != "y\n" {
		t.Errorf("after an increment of x the process reads %q, %v", got, err)
	}
}
