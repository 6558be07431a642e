package accept

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"mosix/test/cluster"
)

// TestUnequal starts jobs with Pareto-distributed lifetimes on nodes with different CPU shares, and
// compares the slowdown with the simulator's.
func TestUnequal(t *testing.T) {
	mostlyWaits(t)
	bothSizes(t)
	const most, ratio = 3, 1.25
	args := []string{"bench", "balance", "--json", "--cpus", "0.6,0.3,0.3,0.15", "--jobs", "16", "--seed", "1"}
	if !full {
		args = []string{"bench", "balance", "--json", "--cpus", "0.6,0.6", "--jobs", "4", "--lifetime", "pareto:1:1:8", "--seed", "1"}
	}
	dir, err := cluster.Programs()
	must(t, err)
	out, took := command(t, filepath.Join(dir, "mosixctl"), args...)
	var r struct {
		Ratio          float64
		Lab, Simulator struct {
			MeanSlowdown float64 `json:"mean_slowdown"`
			Moves        int     `json:"moves"`
			MostMoves    int     `json:"most_moves"`
		}
	}
	if i := strings.IndexByte(out, '{'); i < 0 || json.Unmarshal([]byte(out[i:]), &r) != nil {
		t.Fatalf("no report: %s", tail(out, 10))
	}
	t.Logf("mean slowdown %.2f, in the simulator %.2f: %.2f times; %d moves, %d of one process at most; %.0f s", r.Lab.MeanSlowdown, r.Simulator.MeanSlowdown,
		r.Ratio, r.Lab.Moves, r.Lab.MostMoves, took.Seconds())
	switch {
	case r.Lab.MostMoves > most:
		t.Fatalf("a process moved %d times, the limit is %d", r.Lab.MostMoves, most)
	case full && r.Ratio > ratio:
		t.Fatalf("%.2f times the simulator's slowdown, the limit is %.2f", r.Ratio, ratio)
	}
}
