package sim

import (
	"slices"
	"testing"
	"time"

	"mosix/balancer"
)

// TestEveryday runs three copies of a job on the first of three nodes. The phases are rounded from the jobs of
// test/everyday.
func TestEveryday(t *testing.T) {
	computes, imports := Phase{Work: 30}, Phase{Work: 1.5, Reads: 2500, Calls: 15000}
	three := func(phases ...Phase) [][]Phase { return slices.Repeat([][]Phase{phases}, 3) }
	for name, x := range map[string]struct {
		jobs    [][]Phase
		speedup float64
		moves   float64 // at most
	}{
		"a process leaves when its modules are loaded": {three(imports, computes), 2.6, 2},
		"a bad second is forgiven":                     {three(Phase{Work: 1}, Phase{Work: 0.3, Calls: 50000}, computes), 2.1, 6},
		"a process that forks leaves again":            {three(slices.Repeat([]Phase{{Work: 2, Forks: true}}, 15)...), 2.3, 60},
		"forks without a pause do no harm":             {three(slices.Repeat([]Phase{{Work: 0.02, Forks: true}}, 3000)...), 0.97, 60},
		"calls that home cannot see do no harm":        {three(Phase{Work: 100, Calls: 50000}), 0.97, 50},
		"an idle home takes work back":                 {[][]Phase{{computes}, {computes}, {computes}, {{Work: 1}}, {{Work: 1}}, {{Work: 1}}}, 2.5, 8},
	} {
		const start = 10 * time.Second
		conf, work := Config{Nodes: 3, Policy: "default", Births: true, Protect: true, Links: []balancer.Link{profiles["gige"]}, Latency: 150 * time.Microsecond}, 0.0
		for _, phases := range x.jobs {
			conf.Trace = append(conf.Trace, Work{At: start, Bytes: 4 << 20})
			conf.Phases = append(conf.Phases, phases)
			for _, p := range phases {
				conf.Trace[len(conf.Trace)-1].Work += p.Work
				work += p.Work
			}
		}
		for conf.Seed = range uint64(5) {
			r, err := Run(conf)
			if err != nil {
				t.Fatal(err)
			}
			if speedup, moves := work/(r.LastEndSeconds-start.Seconds()), r.MovesPerProcess*float64(len(x.jobs)); speedup < x.speedup || moves > x.moves+0.5 {
				t.Errorf("%s, seed %d: %.2f times as fast with %.0f moves, want %g with at most %g", name, conf.Seed, speedup, moves, x.speedup, x.moves)
			}
		}
	}
}
