package plan

import (
	"slices"
	"strings"
	"testing"
	"time"
)

var server = Jobserver{Count: 8, Descriptors: "50,51", FIFO: "/tmp/offer"}

func TestAdmits(t *testing.T) {
	const refused = "refused"
	joined := server.Join("")
	for _, tc := range []struct{ line, flags, variable, want string }{
		{"make all", joined, "", "all"},
		{"make -j8 all", joined, "", "all"},
		{"make -skj 8 all", joined, "", "-sk all"},
		{"make -j2 --jobs=8", "", "", ""},
		{"make -fj8 -- -j2", joined, "", "-fj8 -- -j2"},
		{"make all", "-j8", "", "all"},
		{"make all", joined + " --jobserver-auth=-2,-2", "", "all"},
		{"make all", "", "", refused},
		{"make all", joined + " -j2", "", refused},
		{"make -j1", joined, "", refused},
		{"make -j all", joined, "", refused},
		{"make -j8", "-j2 --jobserver-auth=3,4", "", refused},
		{"cmake --build b --parallel 8", joined, "", "--build b"},
		{"cmake --build b -- -j8 -k", joined, "", "--build b -- -k"},
		{"cmake --build b", joined, "2", refused},
		{"cargo build -j 8", joined, "2", "build"},
		{"cargo build -j -1", joined, "", refused},
		{"cargo run x -j8", joined, "", refused},
	} {
		words := strings.Fields(tc.line)
		args, ok := server.Admits(Call{Tool: words[0], Args: words[1:], MakeFlags: tc.flags, Variable: tc.variable})
		got := strings.Join(args, " ")
		if !ok {
			got = refused
		}
		if got != tc.want {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}

func TestLeaveUndoesJoin(t *testing.T) {
	for _, flags := range []string{"", "ks", `-k -- A=b\ -j3 C=\\`} {
		joined := server.Join(flags)
		if !slices.Contains(strings.Fields(joined), "--jobserver-auth=fifo:/tmp/offer") {
			t.Errorf("ninja finds no FIFO in %q", joined)
		}
		if SetsJobs(flags) || !SetsJobs(joined) || server.Leave(joined) != flags {
			t.Errorf("%q became %q, and then %q", flags, joined, server.Leave(joined))
		}
	}
}

func TestParallelArgs(t *testing.T) {
	for _, tc := range []struct {
		arg, settings string
		wide          bool
	}{{"gzip", "--will-cite\n# -j2", true}, {"gzip", "-j2", false}, {"gzip", "-k\n--jobs 2", false}, {"--semaphore", "", false}} {
		got := ParallelArgs([]string{tc.arg}, tc.settings, 8)
		if (got[0] == "-j8") != tc.wide {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}

// TestWidth simulates builds whose jobs grow steadily until they end, also after a serial step.
func TestWidth(t *testing.T) {
	const memory = 14 << 30
	for _, tc := range []struct {
		bytes        uint64
		serial, life time.Duration
		want         int
	}{
		{50 << 20, 0, 5 * time.Second, 100},
		{500 << 20, 0, 20 * time.Second, 22},
		{500 << 20, time.Minute, 2 * time.Second, 22},
		{3 << 30, time.Minute, 40 * time.Second, 3},
	} {
		var g Governor
		var starts []time.Duration
		for now := time.Duration(0); now < 5*time.Minute; now += Period {
			f := Facts{Processors: 100, Local: 4, Running: max(len(starts), 1), Memory: memory}
			var total uint64
			for _, start := range starts {
				bytes := tc.bytes * uint64((now-start)/Period) / uint64(tc.life/Period)
				f.Largest = max(f.Largest, bytes)
				total += bytes
			}
			if total > memory {
				t.Fatalf("%+v: %d jobs exceed the memory at %v", tc, len(starts), now)
			}
			width := g.Width(f, now)
			starts = slices.DeleteFunc(starts, func(start time.Duration) bool { return now-start >= tc.life })
			for now >= tc.serial && len(starts) < width {
				starts = append(starts, now)
			}
		}
		if len(starts) != tc.want {
			t.Errorf("%+v: %d jobs run in the end", tc, len(starts))
		}
	}
}

func TestJobsThatGrowLate(t *testing.T) {
	var g Governor
	f := Facts{Processors: 9, Local: 1, Running: 1, Memory: 450 << 20, Largest: 20 << 20}
	now := time.Duration(0)
	for ; now < 20*time.Second; now += Period {
		if g.Width(f, now) != 1 {
			t.Fatalf("the build widens at %v, before a job has ended", now)
		}
	}
	f.Largest = 0
	if g.Width(f, now) != 2 {
		t.Error("the build stays narrow after a small job has ended")
	}
}

func TestLost(t *testing.T) {
	var g Governor
	for second, step := range []struct{ held, threads, want int }{{3, 1, 0}, {3, 4, 0}, {3, 1, 0}, {3, 2, 0}, {3, 1, 2}, {1, 1, 0}} {
		got := g.Lost(step.held, step.threads, time.Duration(second)*time.Second)
		if got != step.want {
			t.Errorf("second %d: %d tokens are lost, want %d", second, got, step.want)
		}
	}
}
