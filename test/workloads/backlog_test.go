package workloads

import (
	"fmt"
	"strings"
	"testing"

	"mosix/internal/image"
	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/test/cluster"
)

// TestSignalBacklog: a process moves with image.MostPending signals, and stays at home with one more. A guest
// that piles them up comes home. No signal is lost or out of order.
func TestSignalBacklog(t *testing.T) {
	cluster.Parallel(t)
	c := labWith(t, "backlog", "on")
	const half = image.MostPending / 2
	t.Run("at the limit", func(t *testing.T) {
		s := startAfter(t, c, "backlog", fmt.Sprint("process ", half))
		s.do(fmt.Sprint("thread ", half))
		s.move("n2")
		s.move(api.ToHome)
		s.do("take")
	})
	t.Run("beyond the limit", func(t *testing.T) {
		s := startAfter(t, c, "backlog", fmt.Sprint("process ", half))
		s.do(fmt.Sprint("thread ", half+1))
		r, err := c.Migrate("n1", cluster.User1, s.pid, "n2")
		if err != nil || r.Result != api.ResultRefused || r.Refusals[0].What != eligible.SignalBacklog {
			t.Fatalf("the move: %+v, %v", r, err)
		}
		s.do("take")
		s.move("n2")
	})
	t.Run("a checkpoint beyond the limit", func(t *testing.T) {
		const script = `cd $(mktemp -d); echo process %d pause >in; : >out; work-backlog <in >out 2>&1 &
			until grep -q done out; do sleep 0.1; done; mosixctl checkpoint $! saved 2>&1; kill $!`
		out, err := c.Shell("n1", cluster.User1, fmt.Sprintf(script, image.MostPending+1))
		if err != nil || !strings.Contains(out, "cannot be saved: It has more than 4096 pending signals") {
			t.Errorf("%s, %v", out, err)
		}
	})
	t.Run("another process signals a guest", func(t *testing.T) {
		s := startAfter(t, c, "backlog", fmt.Sprint("sender ", 5*image.MostPending))
		s.move("n2")
		s.do("flood")
		s.is(api.ProcessHome, "the signals")
		s.do("take")
	})
	for _, whom := range []string{"process", "thread"} {
		t.Run("a guest signals its "+whom, func(t *testing.T) {
			s := startAfter(t, c, "backlog", "take")
			s.move("n2")
			s.do(fmt.Sprint(whom, " ", image.MostPending))
			s.is(api.ProcessHome, "its signals")
			s.do("take")
		})
	}
}
