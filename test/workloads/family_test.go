package workloads

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/test/cluster"
	"mosix/test/soak"
	"mosix/test/wait"
)

// TestFamilyAsked asks all members of a family to move at the same time, again and again. One
// request moves all of them. The others are refused, or find their process moved.
func TestFamilyAsked(t *testing.T) {
	cluster.Parallel(t)
	var w Workload
	for _, x := range Table() {
		if x.Name == "family" {
			w = x
		}
	}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "family", Nodes: 3, Bind: files})
	n1 := Node{Cluster: c, Name: "n1"}
	want, err := Do(n1, w, "native", nil)
	if err != nil {
		t.Fatal(err)
	}
	for run := range soak.Size(1, 3) {
		var moved atomic.Int64
		r, err := Do(n1, w, fmt.Sprint("asked", run), func(pid int) error {
			for round := range 6 {
				b, err := c.Shell("n1", cluster.User1, fmt.Sprintf("pgrep -P %d || true", pid))
				if err != nil {
					return err
				}
				to := []string{"n2", api.ToHome, "n3", api.ToHome, "n2", "n3"}[round]
				var wg sync.WaitGroup
				for _, f := range append(strings.Fields(string(b)), strconv.Itoa(pid)) {
					member, err := strconv.Atoi(f)
					if err != nil {
						return err
					}
					for range 3 {
						wg.Go(func() {
							if r, err := c.Migrate("n1", cluster.User1, member, to, together); err == nil && r.Result == api.ResultMoved && r.From != id.Node(to) {
								moved.Add(1)
							}
						})
					}
				}
				wg.Wait()
				time.Sleep(200 * time.Millisecond)
			}
			return nil
		})
		if err == nil {
			err = w.Check(r)
		}
		if err == nil && !bytes.Equal(r.Out, want.Out) {
			err = fmt.Errorf("the program printed\n%s\ninstead of\n%s", r.Out, want.Out)
		}
		if err != nil {
			t.Fatalf("%v\n%s", err, c.Says(r.PID))
		}
		for _, n := range c.Nodes() {
			if text, err := c.AgentLog(n.Name); err != nil || strings.Contains(text, "does not belong") {
				t.Fatalf("run %d: the agent of %s: %v\n%s", run, n.Name, err, c.Says(r.PID))
			}
		}
		if moved.Load() == 0 {
			t.Error("nothing was moved")
		}
	}
}

// TestForkDuringMove: a child that is forked while its parent is copied can move by itself.
func TestForkDuringMove(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "forks", Nodes: 2})
	out, err := c.Shell("n1", cluster.User1, "mkfifo go never; sh -c 'read x <go; read x <never & echo $! >child; wait' >/dev/null 2>&1 & echo $!; until grep -q never /proc/$!/cmdline && ! grep -q mkfifo /proc/$!/cmdline; do :; done")
	parent, _ := strconv.Atoi(strings.TrimSpace(out))
	if err := errors.Join(err, c.Arm("n1", ferry.AtPlant.Name()+" block")); err != nil {
		t.Fatal(out, err)
	}
	var moving sync.WaitGroup
	moving.Go(func() { _, _ = c.Migrate("n1", cluster.User1, parent, "n2") })
	_, hit := wait.Until(time.Minute, func() bool { return c.Hit("n1", ferry.AtPlant.Name()) })
	_, forked := c.Shell("n1", cluster.User1, "echo >go; until test -s child; do sleep 0.01; done")
	disarmed := c.Disarm("n1")
	moving.Wait()
	out, err = c.Shell("n1", cluster.User1, "mosixctl migrate --alone $(cat child) n2")
	if err := errors.Join(forked, disarmed, err); err != nil || !hit {
		t.Errorf("%v, %v: %s", hit, err, out)
	}
}
