package bench

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/probe"
	"mosix/node/api"
	"mosix/test/clitest"
)

// The fake agent says that a program has moved, but leaves it where it is. So all times are local.
func TestBenchOfPairs(t *testing.T) {
	for _, tc := range []struct {
		args        []string
		lines       int
		repetitions int // of the last line
		moves       int
	}{
		{[]string{"call"}, 12, 2 * callOften, 2},
		{[]string{"exec"}, 2, 2 * execsOnce, 1 + 2*2*2*execsOnce},
		{[]string{"file", "--size", "300KiB", "--files", "4"}, 4, 2 * 4, 1},
	} {
		t.Run(tc.args[0], func(t *testing.T) {
			ag := &clitest.Agent{Results: []api.MigrateResult{{Result: api.ResultMoved}}}
			code, stdout, stderr := mosixctl(clitest.Serve(t, ag), 0, append([]string{"bench", tc.args[0], "--repeat", "2", "--json"}, tc.args[1:]...)...)
			if code != 0 {
				t.Fatalf("exit status %d: %s", code, stderr)
			}
			var r pairReport
			if err := json.Unmarshal([]byte(stdout), &r); err != nil {
				t.Fatal(err)
			}
			if r.Target != "n2" || len(r.Nodes) != 2 || r.Nodes[0].Name != "n1" || r.Kernel == "" || len(r.Results) != tc.lines {
				t.Fatalf("report %+v; want %d lines, measured on n2", r, tc.lines)
			}
			if last := r.Results[tc.lines-1]; last.Repetitions != tc.repetitions {
				t.Errorf("%d repetitions of %s, want %d", last.Repetitions, last.What, tc.repetitions)
			}
			for _, l := range r.Results {
				if !(l.Away.MedianUS > 0 && l.Home.MedianUS > 0 && l.Away.P95US >= l.Away.MedianUS) || l.TLS == nil {
					t.Errorf("a figure is missing: %+v", l)
				}
				if want := 25.0; l.Bytes == 0 && l.TLS.MedianUS != want {
					t.Errorf("%s: a message took %g us, and the agent said %g", l.What, l.TLS.MedianUS, want)
				}
				if want := 40000.0; l.Bytes != 0 && l.TLS.MedianUS != want {
					t.Errorf("%s: a stream took %g us, and the agent said %g", l.What, l.TLS.MedianUS, want)
				}
			}
			if len(ag.Asked()) != tc.moves {
				t.Errorf("asked for %d moves, want %d", len(ag.Asked()), tc.moves)
			}
			for i, m := range ag.Asked() {
				if byHome := tc.args[0] == "exec" && i%2 == 1; m.To != "n2" && !byHome {
					t.Errorf("asked for a move to %s, want n2", m.To)
				}
				if _, err := os.Stat(fmt.Sprintf("/proc/%d", m.PID)); err == nil {
					t.Errorf("the program %d was left running", m.PID)
				}
			}
		})
	}
}

func TestBenchNoticesOtherData(t *testing.T) {
	b := benchPair{app: &app{&console.App{}}, target: "n2", home: new(probe.Process), away: new(probe.Process), link: benchLink{off: true}}
	item := &benchItem{what: "pread", do: func(p *probe.Process, _ int) ([]time.Duration, uint64, error) {
		if p == b.away {
			return []time.Duration{1}, 8, nil
		}
		return []time.Duration{1}, 7, nil
	}}
	if err := b.round(t.Context(), 0, []*benchItem{item}); err == nil || !strings.Contains(err.Error(), "pread on n2: the program got other data") {
		t.Error(err)
	}
}

func TestBenchPairTable(t *testing.T) {
	var out strings.Builder
	b := benchPair{app: &app{&console.App{Out: &out}}}
	tls := benchTimes{22.4, 30}
	err := b.print(pairReport{
		Target:     "n2",
		benchPlace: benchPlace{Nodes: []benchNode{{"n1", 2, "Xeon"}, {"n2", 0, ""}}, Kernel: "6.18.1"},
		Results: []benchLine{
			{What: "getppid", Repetitions: 1000, Away: benchTimes{175, 1234}, Home: benchTimes{0.13, 0.2}, TLS: &tls},
			{What: "read 100MiB", Bytes: 100 << 20, Repetitions: 5, Away: benchTimes{1e6, 2e6}, Home: benchTimes{2e4, 4e4}},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	clitest.Golden(t, "bench-call", out.String())
}

// A bench in a lab must get the same flags.
func TestSameCommand(t *testing.T) {
	a := &console.App{}
	c, args, err := a.Root(Commands(a)...).Find([]string{"bench", "move"})
	if err == nil {
		err = c.ParseFlags(append(args, "--sizes", "4MiB,1GiB", "--repeat", "1", "--json", "--socket", "/nowhere"))
	}
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Join(sameCommand(c, "--to=n2"), " ")
	if want := "bench move --json=true --repeat=1 --sizes=4MiB,1GiB --to=n2"; got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func TestTimes(t *testing.T) {
	var v []time.Duration
	for i := range 100 {
		v = append(v, time.Duration(100-i)*time.Microsecond)
	}
	for n, want := range map[int]benchTimes{100: {50.5, 95}, 1: {100, 100}, 3: {99, 100}} {
		if got := timesOf(v[:n]); got != want {
			t.Errorf("%d times: got %+v, want %+v", n, got, want)
		}
	}
}
