package sim

import "testing"

// TestWorkers: a pool and a build of 80 s take that long on one node, and about a quarter on four.
func TestWorkers(t *testing.T) {
	for _, pool := range []bool{false, true} {
		for policy, want := range map[string][2]float64{"none": {79.9, 80.1}, "default": {20, 23}} {
			r, err := Run(Config{Nodes: 4, Jobs: 80, Workers: 8, Pool: pool, Lifetime: Fixed(1), Policy: policy})
			if err != nil || r.LastEndSeconds < want[0] || r.LastEndSeconds > want[1] {
				t.Errorf("pool %v, policy %s: %.1f s, want %v: %v", pool, policy, r.LastEndSeconds, want, err)
			}
		}
	}
}
