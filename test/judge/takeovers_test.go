package judge

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"mosix/node/api"
	"mosix/test/cluster"
)

// killGuests kills a protected guest on its host about once in the time every, until stop is called.
func killGuests(t *testing.T, c *cluster.Cluster, every time.Duration, r *rand.Rand) (stop func()) {
	const kill = `kill -9 $(grep -slP '^NSpid:\t\d+\t%d$' /proc/[0-9]*/status | cut -d/ -f3)`
	ctx, cancel := context.WithCancel(t.Context())
	var killer sync.WaitGroup
	killed := 0
	killer.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(time.Duration(r.Int64N(int64(2 * every)))) {
			var ps api.Processes
			if err := c.Get(home, "/v1/processes", &ps); err != nil {
				t.Error(err)
				return
			}
			guests := slices.DeleteFunc(ps.Processes, func(p api.Process) bool { return !p.Protected() })
			if len(guests) == 0 {
				continue
			}
			p := guests[r.IntN(len(guests))]
			if _, err := c.Shell(p.Where, cluster.Root, fmt.Sprintf(kill, p.PID)); err == nil { // otherwise it has left
				killed++
			}
		}
	})
	return func() {
		cancel()
		killer.Wait()
		if fmt.Printf("judge: %d guests killed\n", killed); killed == 0 {
			t.Error("no guest was killed")
		}
	}
}
