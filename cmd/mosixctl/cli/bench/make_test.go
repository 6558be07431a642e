package bench

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/feature"
	"mosix/internal/procfs"
	"mosix/test/clitest"
)

// compilers makes cc and c++ run the shell script. Its last argument is the source, and the one
// before it the object.
func compilers(t *testing.T, script string) (dir string) {
	t.Helper()
	if _, err := exec.LookPath("make"); err != nil {
		feature.Unless(t, err)
	}
	dir = t.TempDir()
	text := "#!/bin/sh\nwhile [ $# -gt 2 ]; do shift; done\n" + script + "\n"
	for _, name := range []string{"cc", "c++"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv(distccHosts, "")
	t.Setenv("SEEN", filepath.Join(dir, "seen"))
	return dir
}

func TestBenchMake(t *testing.T) {
	dir := compilers(t, `cat "$2" >"$1"; cat /proc/self/personality >>"$SEEN"`)
	ag := &clitest.Agent{}
	st, _ := ag.Status(context.Background())
	b := benchMake{app: &app{&console.App{Socket: clitest.Serve(t, ag), Err: io.Discard}}, files: 5, repeat: 2}
	r, err := b.run(t.Context(), st)
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Results) != 2 || r.Results[0].What != buildHome || r.Results[1].What != buildMosix || r.Jobs != 2*(1+128) || len(r.Nodes) != 2 {
		t.Fatalf("report %+v; want builds at home and on the two nodes that are alive", r)
	}
	for _, l := range r.Results {
		if !(l.MedianSeconds > 0 && l.MaxSeconds >= l.MedianSeconds) || l.Builds != 2 {
			t.Errorf("%+v", l)
		}
	}
	seen, err := os.ReadFile(filepath.Join(dir, "seen"))
	if err != nil {
		t.Fatal(err)
	}
	bound := 0
	for _, line := range strings.Fields(string(seen)) {
		if p, err := strconv.ParseUint(line, 16, 32); err != nil {
			t.Error(err)
		} else if p&procfs.PersonalityLimit3GB != 0 {
			bound++
		}
	}
	if all := len(strings.Fields(string(seen))); all != 20 || bound != 10 {
		t.Errorf("%d of %d compilers could not move, want 10 of 20: those of the builds at home", bound, all)
	}
}

func TestBenchMakeNoticesOtherObjects(t *testing.T) {
	compilers(t, `echo $$ >"$1"`)
	ag := &clitest.Agent{}
	st, _ := ag.Status(context.Background())
	b := benchMake{app: &app{&console.App{Socket: clitest.Serve(t, ag), Err: io.Discard}}, files: 2, repeat: 1}
	if _, err := b.run(t.Context(), st); err == nil || !strings.Contains(err.Error(), "differs from that of the first build") {
		t.Error(err)
	}
}

func TestBenchMakeShowsWhatTheCompilerSays(t *testing.T) {
	compilers(t, `echo "out of ink" >&2; exit 1`)
	ag := &clitest.Agent{}
	st, _ := ag.Status(context.Background())
	b := benchMake{app: &app{&console.App{Socket: clitest.Serve(t, ag), Err: io.Discard}}, files: 1, repeat: 1}
	if _, err := b.run(t.Context(), st); err == nil || !strings.Contains(err.Error(), "out of ink") {
		t.Error(err)
	}
}

func TestBenchIdleText(t *testing.T) {
	var out strings.Builder
	b := benchIdle{app: &app{&console.App{Out: &out}}}
	err := b.print(idleReport{
		benchPlace: benchPlace{Nodes: []benchNode{{"n1", 2, "Xeon"}}, Kernel: "6.18.1"}, Processes: 300, Seconds: 30, AgentCPUPercent: 0.734, SwitchesPerSecond: 121,
		Pairs: 20, BesideMS: 502, StoppedMS: 501, SlowerPercent: 0.2,
	})
	if err != nil {
		t.Fatal(err)
	}
	clitest.Golden(t, "bench-idle", out.String())
}

func TestBenchMakeTable(t *testing.T) {
	var out strings.Builder
	b := benchMake{app: &app{&console.App{Out: &out}}}
	err := b.print(makeReport{
		benchPlace: benchPlace{Nodes: []benchNode{{"n1", 1, "Xeon"}, {"n2", 1, "Xeon"}}, Kernel: "6.18.1"}, Files: 12, Jobs: 4,
		Results: []makeLine{{buildHome, 3, 30, 31.5, 0}, {buildMosix, 3, 21, 24, 17}, {buildDistcc, 3, 16, 16.4, 0}},
	})
	if err != nil {
		t.Fatal(err)
	}
	clitest.Golden(t, "bench-make", out.String())
}
