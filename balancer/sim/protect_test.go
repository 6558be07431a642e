package sim

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"mosix/balancer"
)

// Eight workers on the first of four nodes: protection keeps at home only those that it makes too dear.
func TestProtection(t *testing.T) {
	for name, x := range map[string]struct {
		conf        Config
		seconds     float64
		least, most float64 // speedup
	}{
		"compilers":       {Config{Calls: 100}, 2, 3.2, 4},
		"tasks of 100 ms": {Config{Pool: true, Piped: true, Calls: 30}, 0.1, 3, 4},
		"two filters":     {Config{Workers: 2, Piped: true, Calls: 500}, 20, 0.999, 1.001},
		"eight filters":   {Config{Piped: true, Calls: 500}, 20, 1, 2},
	} {
		const work = 400.0
		c := x.conf
		c.Nodes, c.Workers, c.Jobs, c.Lifetime, c.Memory = 4, cmp.Or(c.Workers, 8), int(work/x.seconds), Fixed(x.seconds), Fixed(8<<20)
		c.Policy, c.Births, c.Protect, c.Links = "default", true, true, []balancer.Link{profiles["gige"]}
		r, err := Run(c)
		if err != nil {
			t.Fatal(err)
		}
		if speedup := work / r.LastEndSeconds; speedup < x.least || speedup > x.most {
			t.Errorf("%s: %.2f times as fast, want %g to %g", name, speedup, x.least, x.most)
		}
	}
}

// Three equal jobs start on the first of three nodes. Each write of a protected guest waits for a copy.
func TestWritesDecideWhoLeaves(t *testing.T) {
	const large, small, work = 200 << 20, 8 << 20, 300
	for name, x := range map[string]struct {
		bytes       uint64
		phases      []Phase
		unprotected bool
		speedup     float64 // at least
		moves       float64 // at most
	}{
		"large, writes often":       {bytes: large, phases: []Phase{{Work: work, Writes: 10}}, speedup: 0.999},
		"large, writes each second": {bytes: large, phases: []Phase{{Work: work, Writes: 1}}, speedup: 0.999},
		"large, writes rarely":      {bytes: large, phases: []Phase{{Work: work, Writes: 0.02}}, speedup: 2.5, moves: 2},
		"large, only computes":      {bytes: large, phases: []Phase{{Work: work}}, speedup: 2.5, moves: 2},
		"large, unprotected":        {bytes: large, phases: []Phase{{Work: work, Writes: 10}}, unprotected: true, speedup: 2.5, moves: 2},
		"small, writes often":       {bytes: small, phases: []Phase{{Work: work, Writes: 10}}, speedup: 2.5, moves: 2},
		"large, begins to write":    {bytes: large, phases: []Phase{{Work: 30}, {Work: work, Writes: 10}}, speedup: 1, moves: 4},
	} {
		const start, jobs = 10 * time.Second, 3
		job := Work{At: start, Bytes: x.bytes}
		for _, p := range x.phases {
			job.Work += p.Work
		}
		conf := Config{Nodes: 3, Policy: "default", Births: true, Protect: !x.unprotected, Links: []balancer.Link{profiles["gige"]},
			Trace: slices.Repeat([]Work{job}, jobs), Phases: slices.Repeat([][]Phase{x.phases}, jobs)}
		for conf.Seed = range uint64(3) {
			r, err := Run(conf)
			if err != nil {
				t.Fatal(err)
			}
			speedup, moves := jobs*job.Work/(r.LastEndSeconds-start.Seconds()), jobs*r.MovesPerProcess
			if speedup < x.speedup || moves > x.moves+0.5 {
				t.Errorf("%s, seed %d: %.2f times as fast with %.0f moves, want %g with at most %g", name, conf.Seed, speedup, moves, x.speedup, x.moves)
			}
		}
	}
}
