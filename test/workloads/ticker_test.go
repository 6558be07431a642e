package workloads

import (
	"testing"

	"mosix/lab"
	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/test/cluster"
)

// labWith starts two nodes that have program.
func labWith(t *testing.T, program, protect string) *cluster.Cluster {
	w := Workload{Name: program, Uses: []string{program}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	return cluster.Start(t, lab.Options{Name: program, Nodes: 2, Bind: files, Protect: protect})
}

// startAfter starts program on n1, and returns when it has served its first request.
func startAfter(t *testing.T, c *cluster.Cluster, program, request string) sharer {
	t.Helper()
	n, err := startAnswering(c, program)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.in.Close() })
	n.must(t, c, request)
	return sharer{namer: n, t: t, c: c}
}

// TestTimerExpiresInFreeze: a process that takes the blocked signals of a fast timer can move. One that
// leaves them pending cannot.
func TestTimerExpiresInFreeze(t *testing.T) {
	cluster.Parallel(t)
	c := labWith(t, "ticker", "on")
	for _, way := range []string{"process", "thread", "suspend"} {
		t.Run(way, func(t *testing.T) {
			s := startAfter(t, c, "ticker", way)
			s.do("count")
			s.move("n2")
			s.do("count")
		})
	}
	s := startAfter(t, c, "ticker", "never")
	if r, err := c.Migrate("n1", cluster.User1, s.pid, "n2"); err != nil || r.Result != api.ResultRefused || r.Refusals[0].What != eligible.TimerSignal {
		t.Errorf("with a signal that stays pending: %+v, %v", r, err)
	}
}
