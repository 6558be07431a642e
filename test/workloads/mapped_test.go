package workloads

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"mosix/node/api"
	"mosix/node/ferry"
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
	t.Parallel()
	for _, viewed := range []bool{false, true} {
		t.Run(fmt.Sprint("viewed=", viewed), func(t *testing.T) {
			cluster.Parallel(t)
			c, ns := startNamers(t, byDefault)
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
	cluster.Parallel(t)
	c, ns := startNamers(t, byDefault)
	other, mover := ns[0], ns[3]
	other.must(t, c, "create shared")
	other.must(t, c, "map shared")
	askDuringMove(t, c, mover, "view shared")
	other.must(t, c, "poke shared")
	if got, err := mover.ask("viewed shared"); err != nil || got != "y\n" {
		t.Errorf("after an increment of x the process reads %q, %v", got, err)
	}
}

// TestGrownDuringMove: a mapped file gets new content and a new size after precopy has sent it.
func TestGrownDuringMove(t *testing.T) {
	cluster.Parallel(t)
	c, ns := startNamers(t, byDefault)
	other, mover := ns[0], ns[3]
	other.must(t, c, "create shared")
	mover.must(t, c, "view shared")
	blockAt(t, c, "n1", ferry.AtFreeze.Name(), func() { _, _ = c.Migrate("n1", cluster.User1, mover.pid, "n2") }, func() error {
		_, err := c.Shell("n1", cluster.User1, "yes | head -c 9000 1<>shared")
		return errors.Join(err, c.Disarm("n1"))
	})
	if got, err := mover.ask("viewed shared"); err != nil || got != "y\n" {
		t.Errorf("the file begins with y, and the process reads %q, %v", got, err)
	}
}

// TestCopyIsNeverOld: a process reads a file through a mapping, and another one writes it through a
// mapping. A step is a request to the reader (r) or the writer (w), or an action of the test.
func TestCopyIsNeverOld(t *testing.T) {
	bothWays(t, testCopyIsNeverOld) // only the shadow of an unprotected process frees its memory
}

func testCopyIsNeverOld(t *testing.T, protect string) {
	c := startCaching(t, protect, "viewer")
	for name, steps := range map[string]string{
		"shared":           "r:shared move w:shared w:look r:look=a away w:open w:writable w:add r:look=b",
		"private":          "r:private move w:open w:writable w:add r:look=b",
		"mapped away":      "move r:private r:look=a away w:open w:writable w:add r:look=b",
		"writer has gone":  "r:shared move w:open w:writable w:add w:unmap r:look=b",
		"opened before":    "w:open r:private move w:writable w:add w:unmap r:look=b",
		"mapped before":    "w:open w:writable w:add r:private refused w:add r:look=c",
		"writer was first": "w:open w:writable w:add move r:private w:add r:look=c",
		"child":            "r:shared move r:fork r:look=a w:open w:writable w:add r:look=b",
		"no calls":         "r:shared move r:spin w:open w:writable w:add wait",
		"new agent":        "r:private move kill w:open w:writable w:add w:unmap start r:look=b",
	} {
		t.Run(name, func(t *testing.T) { runViewers(t, c, steps) })
	}
}

func runViewers(t *testing.T, c *cluster.Cluster, steps string) {
	if _, err := c.Shell("n1", cluster.User1, "rm -f data; echo a > data"); err != nil {
		t.Fatal(err)
	}
	who := map[string]*namer{"r": startAsked(t, c, "viewer"), "w": startAsked(t, c, "viewer")}
	pid := who["r"].pid
	for step := range strings.FieldsSeq(steps) {
		var err error
		switch step {
		case "move":
			moveToN2(t, c, pid)
		case "refused":
			r, _ := c.Migrate("n1", cluster.User1, pid, "n2")
			if r.Result != api.ResultRefused {
				t.Fatalf("%+v", r)
			}
		case "away":
			if p, err := c.Process("n1", pid); err != nil || p.Where != "n2" {
				t.Fatalf("the reader is on %q, %v\n%s", p.Where, err, c.Says(pid))
			}
		case "wait":
			_, err = who["r"].answer()
		case "kill":
			_, err = c.AgentKill("n1")
		case "start":
			_, err = c.AgentStart("n1")
		default:
			request, want, checked := strings.Cut(step[2:], "=")
			var got string
			if got, err = who[step[:1]].ask(request); checked && got != want+"\n" {
				t.Fatalf("%s gives %q, %v\n%s", step, got, err, c.Says(pid))
			}
		}
		if err != nil {
			t.Fatalf("%s: %v", step, err)
		}
	}
}

// startAsked is startAnswering for a process that ends with the test.
func startAsked(t *testing.T, c *cluster.Cluster, program string) *namer {
	n, err := startAnswering(c, program)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.in.Close() })
	return n
}
