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

var mosixctl = clitest.Commands(Commands).Run

func TestBenchMovesThereAndBack(t *testing.T) {
	ag := &clitest.Agent{Results: []api.MigrateResult{
		{Result: api.ResultMoved, FreezeMS: 2, TotalMS: 20, Bytes: 100, Rounds: 1}, {Result: api.ResultMoved, FreezeMS: 5},
		{Result: api.ResultMoved, FreezeMS: 4, TotalMS: 40, Bytes: 300, Rounds: 3}, {Result: api.ResultMoved, FreezeMS: 50},
	}}
	code, stdout, stderr := mosixctl(clitest.Serve(t, ag), 0, "bench", "move", "--sizes", "1MiB", "--dirty", "10%", "--repeat", "2", "--json")
	if code != 0 {
		t.Fatalf("exit status %d: %s", code, stderr)
	}
	var r benchReport
	if err := json.Unmarshal([]byte(stdout), &r); err != nil {
		t.Fatal(err)
	}
	if r.TLSBytesPerSecond != linkStream/0.04 {
		t.Errorf("a stream of %g bytes per second; the agent said 64 MiB in 40 ms", r.TLSBytesPerSecond)
	}
	if r.Target != "n2" || len(r.Results) != 4 {
		t.Fatalf("report %+v; want n2, with there and home by two strategies", r)
	}
	for i := range r.Results { // they depend on the machine
		r.Results[i].CopyGapMS, r.Results[i].CopyGapMaxMS, r.Results[i].EndGapMS, r.Results[i].EndGapMaxMS, r.Results[i].RestGapMS = 0, 0, 0, 0, 0
	}
	want := benchRow{SizeBytes: 1 << 20, DirtyPercent: 10, Direction: "out", Strategy: api.Precopy, Moves: 2, FreezeMS: 3, FreezeMaxMS: 4, TotalMS: 30, Bytes: 200, Rounds: 2}
	if r.Results[0] != want {
		t.Errorf("got  %+v\nwant %+v", r.Results[0], want)
	}
	if r.Results[1].Direction != "home" || r.Results[1].FreezeMaxMS != 50 {
		t.Errorf("home: %+v", r.Results[1])
	}
	asked := ag.Asked()
	for i, to := range []string{"n2", "home", "n2", "home", "n2", "home", "n2", "home"} {
		strategy := api.Precopy
		if i >= 4 {
			strategy = api.StopAndCopy
		}
		if asked[i].To != to || asked[i].Strategy != strategy || asked[i].PID != asked[i/4*4].PID || asked[i].AllowPrivileged != (os.Geteuid() == 0) {
			t.Errorf("move %d: %+v", i, asked[i])
		}
		if _, err := os.Stat(fmt.Sprintf("/proc/%d", asked[i].PID)); err == nil {
			t.Errorf("the load %d was left running", asked[i].PID)
		}
	}
}

func TestBenchSaysWhichMoveFailed(t *testing.T) {
	socket := clitest.Serve(t, &clitest.Agent{Results: []api.MigrateResult{{Result: api.ResultFailed, Error: "n2 is full"}}})
	code, _, stderr := mosixctl(socket, 0, "bench", "move", "--sizes", "64KiB", "--repeat", "1")
	if code != console.ExitFailed || !strings.Contains(stderr, "bench of 64.0KiB: move to n2 failed: n2 is full") {
		t.Errorf("exit status %d, %q", code, stderr)
	}
}

func TestBenchTable(t *testing.T) {
	var out strings.Builder
	b := benchMove{app: &app{&console.App{Out: &out}}, repeat: 5}
	row := func(dir, strategy string, freeze float64) benchRow {
		return benchRow{SizeBytes: 256 << 20, DirtyPercent: 10, Direction: dir, Strategy: strategy, Moves: 5, FreezeMS: freeze, FreezeMaxMS: 2 * freeze, TotalMS: 400, Bytes: 300 << 20, Rounds: 4, CopyGapMS: 41, EndGapMS: 3 * freeze, RestGapMS: 1.5}
	}
	place := benchPlace{Nodes: []benchNode{{"n1", 2, "Xeon"}, {"n2", 2, "Xeon"}}, Kernel: "6.18.1"}
	err := b.print(benchReport{Target: "n2", benchPlace: place, TLSBytesPerSecond: 800 << 20, Results: []benchRow{
		row("out", api.Precopy, 5.5), row("home", api.Precopy, 7), row("out", api.StopAndCopy, 380), row("home", api.StopAndCopy, 390),
	}})
	if err != nil {
		t.Fatal(err)
	}
	clitest.Golden(t, "bench", out.String())
}

func TestSplitGaps(t *testing.T) {
	const ms = time.Millisecond
	gap := func(at, length time.Duration) probe.Gap { return probe.Gap{At: at, Length: length} }
	for _, tc := range []struct {
		name               string
		gaps               []probe.Gap
		freezeMS           float64
		rest, copying, end float64
	}{
		{"none", nil, 5, 0, 0, 0},
		{"only the freeze", []probe.Gap{gap(300*ms, 12*ms)}, 5, 0, 0, 12},
		{"a longer one while copying", []probe.Gap{gap(250*ms, 40*ms), gap(300*ms, 3*ms), gap(400*ms, 12*ms)}, 5, 0, 40, 12},
		{"a short one after the move", []probe.Gap{gap(250*ms, 6*ms), gap(400*ms, 12*ms), gap(420*ms, 2*ms)}, 5, 0, 6, 12},
		{"a long one before the move", []probe.Gap{gap(100*ms, 90*ms), gap(400*ms, 12*ms)}, 5, 90, 0, 12},
		{"none as long as the freeze", []probe.Gap{gap(400*ms, 2*ms)}, 5, 0, 2, 0},
	} {
		if rest, copying, end := splitGaps(tc.gaps, 200*ms, tc.freezeMS); rest != tc.rest || copying != tc.copying || end != tc.end {
			t.Errorf("%s: %g, %g and %g, want %g, %g and %g", tc.name, rest, copying, end, tc.rest, tc.copying, tc.end)
		}
	}
}

func TestWriterWritesThatShareOfPages(t *testing.T) {
	w := writer{memory: make([]byte, 100*pageBytes)}
	for range 50 { // a second in steps of 20 ms, ten percent of 100 pages per second
		w.write(10.0 / 50)
	}
	written := 0
	for p := range 100 {
		written += int(w.memory[p*pageBytes])
	}
	if written < 9 || written > 10 || w.memory[0] != 1 {
		t.Errorf("%d pages were written, want 10, each once", written)
	}
	for range 100 {
		w.write(1)
	}
	if w.memory[99*pageBytes] != 1 {
		t.Error("the last page was not reached")
	}
}
