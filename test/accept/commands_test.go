package accept

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mosix/test/cluster"
)

// TestDemo: the demo spreads nine programs within two minutes, and no output differs.
func TestDemo(t *testing.T) {
	onlyFull(t)
	command(t, "make", "build")
	out, took := command(t, "make", "demo", "ARGS=")
	t.Log(tail(out, 1))
	must(t, within("make demo, after the build,", took, 2*time.Minute))
}

// TestMoveSpeed measures freeze and total time. It reports figures and has no limits.
func TestMoveSpeed(t *testing.T) {
	onlyFull(t)
	bin, err := cluster.Programs()
	must(t, err)
	out, _ := command(t, filepath.Join(bin, "mosixctl"), "bench", "move", "--json")
	var r struct {
		Results []struct {
			SizeBytes    uint64  `json:"size_bytes"`
			DirtyPercent float64 `json:"dirty_percent_per_second"`
			Direction    string  `json:"direction"`
			Strategy     string  `json:"strategy"`
			FreezeMS     float64 `json:"freeze_ms"`
			TotalMS      float64 `json:"total_ms"`
		} `json:"results"`
	}
	if i := strings.Index(out, "{"); i < 0 || json.Unmarshal([]byte(out[i:]), &r) != nil {
		t.Fatalf("bench move printed no JSON:\n%s", tail(out, 10))
	}
	if len(r.Results) == 0 {
		t.Fatal("bench move measured nothing")
	}
	for _, x := range r.Results {
		t.Logf("%d MiB, %g %%/s, %s, %s: freeze %.1f ms, total %.0f ms", x.SizeBytes>>20, x.DirtyPercent, x.Direction, x.Strategy, x.FreezeMS, x.TotalMS)
	}
}
