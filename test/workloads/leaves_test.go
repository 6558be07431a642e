package workloads

import (
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestEndsAtHomeAtOnce: a process ends while its home still releases its threads. The host must
// hear that the process is home, and not keep the guest until its lease ends.
func TestEndsAtHomeAtOnce(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "leaves", Uses: []string{"leaves"}, Line: Program("leaves") + " SECONDS STOP", Status: 7}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "leaves", Nodes: 2, Bind: files})
	m := Mover{Cluster: c, Home: "n1", Others: []id.Node{"n2"}}
	for range 3 {
		r, err := Do(Node{Cluster: c, Name: "n1"}, w, "leaves", func(pid int) error {
			_, err := m.move(w, pid, "n2")
			return err
		})
		if err == nil {
			err = w.Check(r)
		}
		if err != nil {
			t.Fatalf("%v\n%s", err, c.Says(r.PID))
		}
		var st api.Status
		if _, ok := wait.Until(4*time.Second, func() bool {
			st = api.Status{}
			return c.Mosixctl("n2", cluster.User1, &st, "status") == nil && nodeOf(st, "n2").Guests == 0
		}); !ok {
			t.Errorf("the process has ended, and n2 has %d guests\n%s", nodeOf(st, "n2").Guests, c.Says(r.PID))
		}
	}
	if text, err := c.AgentLog("n2"); err != nil || strings.Contains(text, "did not confirm") {
		t.Errorf("the agent of n2 has not heard that the process is home: %v\n%s", err, text)
	}
}
