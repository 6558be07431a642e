package workloads

import (
	"testing"

	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/test/cluster"
)

// TestHandlerAtClockEntry: a process stays at home while a signal handler would return into the first
// bytes of a clock function. In a guest these bytes are a jump.
func TestHandlerAtClockEntry(t *testing.T) {
	cluster.Parallel(t)
	c := labWith(t, "entry", "on")
	s := startAfter(t, c, "entry", "enter")
	r, err := c.Migrate("n1", cluster.User1, s.pid, "n2")
	if err != nil || r.Result != api.ResultRefused || r.Refusals[0].What != eligible.VDSO {
		t.Errorf("in the handler: %+v, %v", r, err)
	}
	s.do("return")
	s.move("n2")
	s.do("read")
}
