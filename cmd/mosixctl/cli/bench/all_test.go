package bench

import (
	"io"
	"reflect"
	"testing"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/node/api"
	"mosix/test/clitest"
	"mosix/test/heavy"
)

// Each target belongs to a line that a bench really prints.
func TestBenchHasAllTargets(t *testing.T) {
	heavy.Test(t)
	a := &app{&console.App{Socket: clitest.Serve(t, &clitest.Agent{Results: []api.MigrateResult{{Result: api.ResultMoved}}}), Err: io.Discard}}
	var r targetsReport
	for _, args := range [][]string{{"call"}, {"file", "--files=1"}, {"exec"}} {
		var pair pairReport
		if err := a.benchPart(&pair, append(args, "--repeat=1")...); err != nil {
			t.Fatal(err)
		}
		r.addLines(pair.Results)
	}
	if len(r.Results) != len(lineTargets) {
		t.Errorf("%d of %d targets have a figure: %+v", len(r.Results), len(lineTargets), r.Results)
	}
}

func TestBenchComparesWithTargets(t *testing.T) {
	var r targetsReport
	r.addLines([]benchLine{
		{What: "stat", Away: benchTimes{MedianUS: 25}},
		{What: "fork + wait", Away: benchTimes{MedianUS: 7000}},
		{What: "read 100MiB, first time", Away: benchTimes{MedianUS: 200}, TLS: &benchTimes{MedianUS: 100}},
		{What: "read 100MiB, second time", Bytes: 3e6, Away: benchTimes{MedianUS: 1000}},
	})
	r.addMoves(benchReport{TLSBytesPerSecond: 1000, Results: []benchRow{
		{Strategy: api.Precopy, CopyGapMS: 6, EndGapMS: 1, Bytes: 1000, TotalMS: 1000},
		{Strategy: api.Precopy, DirtyPercent: 10, EndGapMS: 9, Bytes: 900, TotalMS: 1000},
		{Strategy: api.StopAndCopy, EndGapMS: 900, Bytes: 1, TotalMS: 1000},
	}})
	var got [][2]any
	for _, g := range r.Results {
		got = append(got, [2]any{g.Measured, g.Met})
	}
	if want := [][2]any{{25.0, true}, {7.0, false}, {0.5, false}, {3.0, true}, {6.0, false}, {9.0, true}, {0.9, true}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
