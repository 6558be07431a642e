package workloads

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestApart tests nodes that differ: the host's clock is ahead and drifts, and its processor lacks
// a feature.
func TestApart(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "drift", Uses: []string{"drift"}, Line: "work-drift SECONDS STOP"}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	const ppm = 20000 // far more in 5 s than half a round trip, by which a guest's clock may be off
	began := time.Now()
	c := cluster.Start(t, lab.Options{Name: "apart", Nodes: 2, Bind: files,
		Clock: map[id.Node]time.Duration{"n1": 3 * time.Second}, Drift: map[id.Node]int{"n1": ppm}})
	at := Node{Cluster: c, Name: "n1"}
	// follow runs the program away from home. It returns by how many millionths its CLOCK_REALTIME
	// is faster than its CLOCK_MONOTONIC.
	follow := func(run string) float64 {
		m := &Mover{Cluster: c, Home: "n1", Others: []id.Node{"n2"}}
		r, err := Do(at, w, run, func(pid int) error {
			time.Sleep(between)
			if _, err := m.move(w, pid, "n2"); err != nil {
				return err
			}
			time.Sleep(9 * time.Second)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		points := readings(t, r.Out)
		last := points[len(points)-1]
		if last.back != 0 {
			t.Errorf("%s: its clocks went back %d times", run, last.back)
		}
		var first *reading
		for i := range points { // away from home, while the first correction of the clock takes effect
			if p := &points[i]; first == nil && last.mono-p.mono < 5e9 {
				first = p
			}
		}
		if apart := last.apart - first.apart; apart != 0 {
			t.Errorf("%s: vDSO and system calls disagreed %d times", run, apart)
		}
		if ahead := last.real - last.mono - (points[0].real - points[0].mono); ahead < 2.7e9 || ahead > 3.3e9+float64(time.Since(began))*ppm/1e6 {
			t.Errorf("%s: away from home, its CLOCK_REALTIME is %.3f s ahead", run, ahead/1e9)
		}
		return (last.real - last.mono - first.real + first.mono) / (last.mono - first.mono) * 1e6
	}
	if got := follow("drifting"); math.Abs(got-ppm) > ppm/4 {
		t.Errorf("home's clock is %d millionths too fast, the guest's %.0f", ppm, got)
	}

	st := status(t, c)
	if n := nodeOf(st, "n2"); n == nil || len(n.CPULacks)+len(n.CPUAlsoHas) != 0 || n.OtherKernel || n.CPUModel == "" {
		t.Errorf("both nodes are on one machine, but n2 is reported as %+v", n)
	}
}

type reading struct {
	mono, real  float64
	back, apart int
}

func readings(t *testing.T, out []byte) (rs []reading) {
	t.Helper()
	for line := range strings.Lines(string(bytes.TrimSpace(out))) {
		var m, r uint64
		var x reading
		if _, err := fmt.Sscan(line, &m, &r, &x.back, &x.apart); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		x.mono, x.real = float64(m), float64(r)
		rs = append(rs, x)
	}
	if len(rs) < 50 {
		t.Fatalf("only %d readings", len(rs))
	}
	return rs
}

func status(t *testing.T, c *cluster.Cluster) (st api.Status) {
	t.Helper()
	if err := c.Mosixctl("n1", cluster.User1, &st, "status"); err != nil {
		t.Fatal(err)
	}
	return st
}

func nodeOf(st api.Status, name id.Node) *api.Node {
	for i := range st.Nodes {
		if st.Nodes[i].Name == name {
			return &st.Nodes[i]
		}
	}
	return nil
}

// TestPoorerProcessor starts an agent that reports a processor without AVX. No process that may use
// AVX may move there, and status must show the difference.
func TestPoorerProcessor(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "drift", Uses: []string{"drift"}, Line: "work-drift SECONDS STOP"}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "poorer", Nodes: 2, Bind: files})
	if err := c.Arm("n2", "processor-without-avx error"); err != nil {
		t.Fatal(err)
	}
	wait.Match(t, "avx", func() string { // n1 may have asked before the change
		if n := nodeOf(status(t, c), "n2"); n != nil {
			return strings.Join(n.CPULacks, " ")
		}
		return ""
	})
	_, err := Do(Node{Cluster: c, Name: "n1"}, w, "poorer", func(pid int) error {
		r, err := c.Migrate("n1", cluster.User1, pid, "n2")
		if err != nil {
			return err
		}
		if r.Result != api.ResultRefused || len(r.Refusals) != 1 || r.Refusals[0].What != "cpu" || !strings.Contains(r.Refusals[0].Evidence, "avx") {
			return fmt.Errorf("the move to a processor without AVX: %s %v", r.Result, r.Refusals)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
