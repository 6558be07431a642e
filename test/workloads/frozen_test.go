package workloads

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/test/cluster"
)

// TestRemovedDuringFreeze: a System V object is removed while a move holds the process that waits for it. The
// wait ends with EIDRM, whether the move succeeds or fails. The next call fails with EINVAL.
func TestRemovedDuringFreeze(t *testing.T) {
	c := startCaching(t, byDefault, "waiter")
	start := func(t *testing.T) *namer {
		n, err := startAnswering(c, "waiter")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.in.Close() })
		return n
	}
	other := start(t)
	for _, call := range []string{"semop", "semtimedop", "msgsnd", "msgrcv"} {
		for _, way := range []struct {
			from  id.Node
			to    string
			fails bool // the first try
		}{{"n1", "n2", false}, {"n1", "n2", true}, {"n2", api.ToHome, false}, {"n2", api.ToHome, true}} {
			t.Run(fmt.Sprint(call, way), func(t *testing.T) {
				n := start(t)
				if way.from == "n2" {
					moveToN2(t, c, n.pid)
				}
				object, err := other.ask(call[:3] + "get 0")
				if err != nil {
					t.Fatal(err)
				}
				if _, err := io.WriteString(n.in, call+" "+object); err != nil {
					t.Fatal(err)
				}
				waits := fmt.Sprintf("until grep -qE '^(65|69|70|220) ' /proc/%d/syscall; do sleep 0.01; done", n.pid)
				if out, err := c.Shell("n1", cluster.User1, waits); err != nil {
					t.Fatalf("%v: %s", err, out)
				}
				var r api.MigrateResult
				blockAt(t, c, way.from, ferry.AtFreeze.Name(), func() { r, err = c.Migrate("n1", cluster.User1, n.pid, way.to) }, func() error {
					_, err := other.ask(call[:3] + "remove " + object)
					if way.fails {
						return errors.Join(err, c.Arm(way.from, ferry.AtFinal.Name()+" error at 1"))
					}
					return errors.Join(err, c.Disarm(way.from))
				})
				if err := errors.Join(err, c.Disarm(way.from)); err != nil || !way.fails && r.Result != api.ResultMoved {
					t.Fatalf("%+v: %v", r, err)
				}
				first, err := n.answer()
				next, err2 := n.ask(call + " " + object)
				if first != "Identifier removed\n" || next != "Invalid argument\n" {
					t.Errorf("the wait has ended with %q, the next call with %q: %v\n%s", first, next, errors.Join(err, err2), c.Says(n.pid))
				}
			})
		}
	}
}

// TestUnchangedDuringPrecopy: a process that runs while it is copied has the mappings that it had before, so
// RLIMIT_AS counts the same. mosixctl explain does not take the agent's tracking for the program's.
func TestUnchangedDuringPrecopy(t *testing.T) {
	c := startCaching(t, byDefault, "waiter")
	n, err := startAnswering(c, "waiter")
	if err == nil {
		defer n.in.Close()
		_, err = n.ask("nothing 0") // stdio has its buffers now
	}
	look := fmt.Sprintf("cat /proc/%d/maps; grep VmSize /proc/%[1]d/status", n.pid)
	before, err2 := c.Shell("n1", cluster.User1, look)
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	blockAt(t, c, "n1", ferry.AtPlant.Name(), func() { moveToN2(t, c, n.pid) }, func() error {
		now, err := c.Shell("n1", cluster.User1, look)
		if now != before {
			t.Errorf("before the move:\n%s\nduring precopy:\n%s", before, now)
		}
		said, _ := c.Shell("n1", cluster.User1, fmt.Sprint("mosixctl explain ", n.pid)) // only its words matter
		if said == "" || strings.Contains(said, "userfaultfd") {
			t.Errorf("mosixctl explain says %q", said)
		}
		return errors.Join(err, c.Disarm("n1"))
	})
}

// TestSealedDuringPrecopy: what keeps a process at home does so too if it comes after the first check.
func TestSealedDuringPrecopy(t *testing.T) {
	c := startCaching(t, byDefault, "waiter")
	n, err := startAnswering(c, "waiter")
	if err != nil {
		t.Fatal(err)
	}
	defer n.in.Close()
	var r api.MigrateResult
	var said string
	blockAt(t, c, "n1", ferry.AtPlant.Name(), func() { r, err = c.Migrate("n1", cluster.User1, n.pid, "n2") }, func() (err error) {
		said, err = n.ask("seal 0")
		return errors.Join(err, c.Disarm("n1"))
	})
	if said != "0\n" {
		feature.Unless(t, fmt.Errorf("no mseal, and no protection keys: %s", said))
	}
	if err != nil || r.Result != api.ResultRefused {
		t.Errorf("%+v: %v", r, err)
	}
}
