package sim

import (
	"testing"

	"mosix/balancer/load"
	"mosix/test/soak"
)

// One case of docs/balancing.md: the default policy is nearly as good as the better of jsq and
// oracle, moves few processes, and is much better than the classic rule.
func TestDefaultIsNearTheYardsticks(t *testing.T) {
	soak.Only(t, "sim")
	c := Config{Nodes: 64, Rho: 0.8, Jobs: 20000, Warmup: 0.15, Seed: 11}
	play := func(policy string) Result {
		c.Policy = policy
		r := run(t, c)
		t.Logf("%-8s slowdown %.3f, p99 %.2f; %.3f moves and %.3f starts elsewhere of each process, %d at most; %.0f bytes of gossip per second",
			policy, r.MeanSlowdown, r.P99Slowdown, r.MovesPerProcess, r.RemoteStartsPerProcess, r.MostMoves, r.GossipBytesPerNodeSecond)
		return r
	}
	def, classic, best := play("default"), play("mosix"), min(play("jsq").MeanSlowdown, play("oracle").MeanSlowdown)
	if def.MeanSlowdown > 1.03*best {
		t.Errorf("mean slowdown %.3f, want at most 1.03 times %.3f", def.MeanSlowdown, best)
	}
	if classic.MeanSlowdown < 1.5*def.MeanSlowdown {
		t.Errorf("mean slowdown %.3f, %.3f by the classic rule, want it 1.5 times better", def.MeanSlowdown, classic.MeanSlowdown)
	}
	if def.MovesPerProcess > 0.35 {
		t.Errorf("%.3f moves of each process, want 0.35 at most", def.MovesPerProcess)
	}
}

// An office of ten machines with siblings, slow cores and several speeds. All pairs are open.
func TestOffice(t *testing.T) {
	soak.Only(t, "sim")
	hybrid := func(fast, slow float64) load.Cores { return load.Cores{Slow: slow, Pace: 0.56, Siblings: fast} }
	c := Config{Nodes: 10, Jobs: 20000, Warmup: 0.15, Seed: 11,
		CPUs:   []float64{24, 20, 12, 16, 12, 12, 32, 16, 48, 48},
		Speeds: []float64{1.8, 1.7, 1.7, 1.2, 1.15, 1.35, 1.8, 1.7, 1, 1},
		Cores: []load.Cores{hybrid(8, 8), hybrid(6, 8), hybrid(2, 8), {Siblings: 8}, {Siblings: 6}, {Siblings: 6}, {Siblings: 16}, {Siblings: 8},
			{Siblings: 24}, {Siblings: 24}}}
	for _, c.Rho = range []float64{0.5, 0.8} {
		play := func(policy string) float64 {
			c.Policy = policy
			return run(t, c).MeanSlowdown
		}
		got, best := play("default"), min(play("jsq"), play("oracle"))
		if t.Logf("load %.1f: mean slowdown %.3f, the best yardstick %.3f", c.Rho, got, best); got > 1.15*best {
			t.Error("want at most 1.15 times that")
		}
	}
}
