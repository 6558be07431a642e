package judge

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"mosix/node/api"
	"mosix/test/cluster"
)

// TestTakeovers kills guests at random: during the scripts of TestJudge, and while a process at home
// reads, rotates and appends to their log.
func TestTakeovers(t *testing.T) {
	protect := ""
	if os.Getenv("MOSIX_TEST_PROTECT") == "off" {
		protect = "on" // a takeover needs a copy
	}
	c, disks := start(t, protect)
	every := cmp.Or(*takeovers, 200*time.Millisecond)
	t.Run("scripts", func(t *testing.T) {
		series{draw: scripts(allDisks(), themes...).Example, scripts: cmp.Or(*count, 6), killEvery: every}.run(t, c, disks)
	})
	t.Run("private", func(t *testing.T) {
		series{draw: scripts(allDisks(), privateThemes...).Example, scripts: cmp.Or(*count, 5), killEvery: every / 2}.run(t, c, disks)
	})
	t.Run("rotation", func(t *testing.T) {
		series{draw: drawRotation, scripts: cmp.Or(*count, 5), killEvery: every}.run(t, c, disks)
	})
}

// TestEarlyAtime: after a takeover, no stat shows the atime of a read that is still to come.
func TestEarlyAtime(t *testing.T) {
	c, disks := start(t, "on")
	series{draw: drawAtime, scripts: 3, killEvery: 200 * time.Millisecond}.run(t, c, disks)
}

// drawAtime returns a script in which a guest sees an old atime, and then sets a new one.
func drawAtime(seed ...int) script {
	const start = `start disk=%s processes=2 watch=0 atime=1 read=0
turn p0 repeat=1
  open f1 d/e O_RDWR
move p0 n2
`
	const round = `turn p0 repeat=1
  pwrite f1 10 0
turn p0 repeat=1
  stat d/e 0
  pread f1 1 0
  compute 30000
`
	return parseScript(fmt.Sprintf(start, []string{"ext4", "tmpfs", "overlay"}[uint64(seed[0])%3]) + strings.Repeat(round, 20))
}

// drawRotation returns a script for testdata/rotation.c. Fifteen seeds in a row have each way to rotate
// on each disk.
func drawRotation(seed ...int) script {
	n := uint64(seed[0])
	r := rand.New(rand.NewPCG(n, 0))
	oneOf := func(values ...int) int { return values[r.IntN(len(values))] }
	return parseScript(fmt.Sprintf(`start disk=%s processes=2 watch=0 atime=0 read=0
move p0 n2
move p1 n%d
race rotate %s rounds=200 think=%d moving=%d batch=%d pause=%d`,
		[]string{"ext4", "tmpfs", "overlay", "fuse", "quota"}[n%5], oneOf(2, 3), []string{"rename", "truncate", "cut"}[n%3],
		oneOf(1000, 2000), oneOf(1, 2, 2, 2), oneOf(10, 30, 100), oneOf(2000, 10000)))
}

// countTakeovers returns how many processes have continued from their copies.
func countTakeovers(t *testing.T, c *cluster.Cluster) int {
	log, err := c.AgentLog(home)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Count(log, "a process continues from its copy")
}

// killGuests kills a protected guest on its host about once in the time every, until stop is called.
func killGuests(t *testing.T, c *cluster.Cluster, every time.Duration, r *rand.Rand) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var killer sync.WaitGroup
	killed, before := 0, countTakeovers(t, c)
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
			if killGuest(c, guests[r.IntN(len(guests))]) {
				killed++
			}
		}
	})
	return func() {
		cancel()
		killer.Wait()
		taken := countTakeovers(t, c) - before
		if fmt.Printf("judge: %d guests killed, %d takeovers\n", killed, taken); taken == 0 {
			t.Error("no guest has continued from its copy")
		}
	}
}
