package workloads

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mosix/node/api"
	"mosix/test/cluster"
)

// TestTightLimits: a process uses up a resource limit, before or after it leaves. Its calls must give
// the results of a twin that stays at home. A move may be refused, but the process must get home.
func TestTightLimits(t *testing.T) {
	bothWays(t, testTightLimits) // only the shadow of an unprotected process frees its memory
}

func testTightLimits(t *testing.T, protect string) {
	c := startCaching(t, protect, "tight")
	for _, limit := range []string{"files", "nofiles", "size", "space", "nospace", "data", "nodata", "rttime"} {
		for _, kind := range []string{"soft", "hard"} {
			for _, away := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s %s away=%v", kind, limit, away), func(t *testing.T) {
					runTight(t, c, kind+" "+limit, away)
				})
			}
		}
	}
}

func runTight(t *testing.T, c *cluster.Cluster, limit string, away bool) {
	twin, mover := startAsked(t, c, "tight"), startAsked(t, c, "tight")
	// A process that cannot come home waits for ever.
	stuck := time.AfterFunc(time.Minute, func() { _, _ = c.Shell("n1", cluster.User1, fmt.Sprint("kill -9 ", mover.pid)) })
	defer stuck.Stop()
	both := func(request string) {
		t.Helper()
		want, err := twin.ask(request)
		if err != nil {
			t.Fatalf("%s at home: %v", request, err)
		}
		if got, err := mover.ask(request); err != nil || got != want {
			t.Fatalf("%s gives %q, %v; want %q\n%s", request, got, err, want, c.Says(mover.pid))
		}
	}
	move := func(to string) {
		t.Helper()
		r, err := c.Migrate("n1", cluster.User1, mover.pid, to)
		if r.Result != api.ResultMoved && r.Result != api.ResultRefused {
			t.Fatalf("the move to %s: %+v, %v\n%s", to, r, err, c.Says(mover.pid))
		}
	}
	if away {
		moveToN2(t, c, mover.pid)
		both("thread")
	}
	both(limit)
	if strings.HasSuffix(limit, "rttime") {
		move("n2")
		both("work")
	}
	for _, request := range []string{"thread", "map", "fork", "exec"} {
		move("n2")
		both(request)
	}
	move(api.ToHome)
	both("map")
}
