package accept

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"mosix/internal/feature"
	"mosix/lab"
	"mosix/test/cluster"
)

// TestBenches: each bench of a process that is away must print a figure in every line. The
// benches themselves fail if a program gets other data, or a compiler writes another object, than at
// home. The figures have no limits.
func TestBenches(t *testing.T) {
	bothSizes(t)
	c := up(t, lab.Options{Name: "benches", Nodes: 2})
	type times struct {
		MedianUS float64 `json:"median_us"`
	}
	runs := []struct {
		lines       int
		quick, args []string
	}{
		{12, []string{"--repeat=1"}, []string{"call"}},
		{2, []string{"--repeat=1"}, []string{"exec"}},
		{4, []string{"--repeat=1", "--size=4MiB", "--files=32"}, []string{"file"}},
	}
	for _, run := range runs {
		if !full {
			run.args = append(run.args, run.quick...)
		}
		var r struct {
			Error   string
			Results []struct {
				What            string
				Away, Home, TLS times
			}
		}
		must(t, c.Mosixctl("n1", cluster.User1, &r, append([]string{"bench"}, run.args...)...))
		if r.Error != "" || len(r.Results) != run.lines {
			t.Fatalf("bench %s printed %d lines, want %d; error %q", run.args[0], len(r.Results), run.lines, r.Error)
		}
		for _, x := range r.Results {
			line := fmt.Sprintf("%s: away %.1f us, home %.1f us, TLS %.1f us", x.What, x.Away.MedianUS, x.Home.MedianUS, x.TLS.MedianUS)
			t.Log(line)
			if !(x.Away.MedianUS > 0 && x.Home.MedianUS > 0 && x.TLS.MedianUS > 0) {
				t.Fatalf("bench %s has a line without a figure: %s", run.args[0], line)
			}
		}
	}
	subtest(t, "make", func(t *testing.T) { benchBuilds(t, c) })
	subtest(t, "idle", benchIdle)
}

// benchIdle runs bench idle, which makes a lab of its own.
func benchIdle(t *testing.T) {
	dir, err := cluster.Programs()
	must(t, err)
	args := []string{"bench", "idle", "--json"}
	if !full {
		args = append(args, "--processes=10", "--time=1s", "--pairs=1")
	}
	out, _ := command(t, filepath.Join(dir, "mosixctl"), args...)
	var r struct {
		Agent     float64 `json:"agent_cpu_percent"`
		BesideMS  float64 `json:"beside_ms"`
		StoppedMS float64 `json:"stopped_ms"`
	}
	if i := strings.Index(out, "{"); i < 0 || json.Unmarshal([]byte(out[i:]), &r) != nil || !(r.Agent > 0 && r.BesideMS > 0 && r.StoppedMS > 0) {
		t.Fatalf("bench idle has no figures:\n%s", tail(out, 10))
	}
	t.Logf("idle agent %.2f%%", r.Agent)
}

// benchBuilds runs bench make.
func benchBuilds(t *testing.T, c *cluster.Cluster) {
	args := []string{"bench", "make"}
	if !full {
		for _, program := range []string{"make", "cc"} {
			_, err := exec.LookPath(program)
			feature.Unless(t, err)
		}
		args = append(args, "--files=1", "--repeat=1")
	}
	var r struct {
		Error   string
		Results []struct {
			What    string
			Seconds float64 `json:"median_seconds"`
		}
	}
	must(t, c.Mosixctl("n1", cluster.User1, &r, args...))
	if r.Error != "" || len(r.Results) < 2 {
		t.Fatalf("bench make printed %d lines, want one for home and one for mosix; error %q", len(r.Results), r.Error)
	}
	var out []string
	for _, x := range r.Results {
		if !(x.Seconds > 0) {
			t.Fatalf("bench make has no time for %s", x.What)
		}
		out = append(out, fmt.Sprintf("%s %.0f s", x.What, x.Seconds))
	}
	t.Log("build: " + strings.Join(out, ", "))
}
