package sim

import (
	"testing"
	"time"

	"mosix/balancer"
)

// TestTiesIgnoreRemainingWork starts jobs that no agent can tell apart. The same ones must leave,
// whichever of them is the shortest.
func TestTiesIgnoreRemainingWork(t *testing.T) {
	for _, births := range []bool{false, true} {
		moves := func(works ...float64) (byJob [3]int) {
			conf := Config{Nodes: 2, Policy: "default", AtHome: true, Births: births}
			for _, w := range works {
				conf.Trace = append(conf.Trace, Work{At: 10 * time.Second, Work: w, Bytes: 1 << 20})
			}
			_, story, err := Tell(conf)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range story.Ended {
				byJob[e.N] = min(e.Moves, 1)
			}
			return byJob
		}
		a, b := moves(30, 30.5, 31), moves(31, 30.5, 30)
		if a != b || a == [3]int{} {
			t.Errorf("births %t: the jobs that move are %v, but %v if the last is the shortest", births, a, b)
		}
	}
}

// TestLongJobsOutgrowTheirKind: short jobs of the same program have ended. A long one must not count as
// nearly done for the rest of its life.
func TestLongJobsOutgrowTheirKind(t *testing.T) {
	const start, long = 10 * time.Second, 30
	conf := Config{Nodes: 3, Policy: "default", Births: true, Protect: true, Links: []balancer.Link{profiles["gige"]}}
	for _, work := range []float64{long, long, long, 1, 1, 1} {
		conf.Trace = append(conf.Trace, Work{At: start, Work: work, Bytes: 4 << 20})
	}
	for conf.Seed = range uint64(40) {
		took := run(t, conf).LastEndSeconds - start.Seconds()
		if took > 1.25*long {
			t.Errorf("seed %d: three jobs of %d s took %.1f s on three nodes", conf.Seed, long, took)
		}
	}
}
