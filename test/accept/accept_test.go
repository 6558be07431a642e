package accept

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/soak"
	"mosix/test/workloads"
)

var (
	programs *workloads.Programs
	full     = soak.Full()

	// uninterrupted ends at the first Ctrl-C. The running test then fails, and removes its lab.
	uninterrupted context.Context
)

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "mosix-accept-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	programs = workloads.NewPrograms(dir)
	var stop func()
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // Ctrl-C also ends the reader of the output
	uninterrupted, stop = signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := m.Run()
	stop()
	cluster.RemovePrograms()
	os.RemoveAll(dir)
	os.Exit(code)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bothSizes begins a test that make test runs in a small size.
func bothSizes(t *testing.T) {
	t.Helper()
	cluster.Need(t)
	must(t, uninterrupted.Err())
}

// mostlyWaits lets the small size of a test run beside others. The full size has time limits, and runs alone.
func mostlyWaits(t *testing.T) {
	if !full {
		cluster.Parallel(t)
	}
}

// onlyFull begins a test that has no small size.
func onlyFull(t *testing.T) {
	t.Helper()
	soak.Only(t, "accept")
	bothSizes(t)
}

// subtest is like t.Run, but ends t after Ctrl-C.
func subtest(t *testing.T, name string, f func(*testing.T)) bool {
	t.Helper()
	must(t, uninterrupted.Err())
	return t.Run(name, f)
}

// within returns an error if got exceeds most. The small size has no time limits.
func within(what string, got, most time.Duration) error {
	if full && got > most {
		return fmt.Errorf("%s took %.2f s, the limit is %.2f s", what, got.Seconds(), most.Seconds())
	}
	return nil
}

// up creates a lab, and removes it when the test ends. An unexpected error in an agent's log fails the test.
func up(t *testing.T, o lab.Options) *cluster.Cluster {
	t.Helper()
	o.Name = fmt.Sprintf("%s-%d", o.Name, os.Getpid())
	c, err := cluster.Up(o)
	must(t, err)
	t.Cleanup(func() { must(t, errors.Join(c.CheckLogs(), c.Down())) })
	return c
}

// build builds programs of test/workloads, and returns their paths.
func build(t *testing.T, names ...string) (files []string) {
	t.Helper()
	for _, n := range names {
		f, err := programs.Build(n)
		must(t, err)
		files = append(files, f)
	}
	return files
}

// command runs a program in the root directory of the sources. It must succeed.
func command(t *testing.T, name string, args ...string) (output string, took time.Duration) {
	t.Helper()
	root, err := cluster.ModuleRoot()
	must(t, err)
	c := exec.CommandContext(uninterrupted, name, args...)
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGINT) }
	c.Dir, c.Env, c.WaitDelay = root, append(os.Environ(), "CGO_ENABLED=0"), 20*time.Second
	began := time.Now()
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", c, err, out)
	}
	return string(out), time.Since(began)
}

func tail(s string, lines int) string {
	l := strings.Split(strings.TrimRight(s, "\n"), "\n")
	return strings.Join(l[max(0, len(l)-lines):], "\n")
}

// TestRecorded checks recordings of /proc, without a lab.
func TestRecorded(t *testing.T) {
	for _, want := range []string{"kernel-thread", "device-mapping"} {
		if why, err := recorded(want); err != nil {
			t.Error(err)
		} else {
			t.Log(why)
		}
	}
}

// TestPointsAreStaged makes sure that the fault points of the small size exist, and that stageOf
// has the right stage for every point, also for new ones.
func TestPointsAreStaged(t *testing.T) {
	all := points()
	for _, s := range scenarios(false) {
		if !slices.Contains(all, s.point) {
			t.Errorf("there is no fault point %s", s.point)
		}
	}
	staged := map[stage][]string{}
	for _, p := range all {
		staged[stageOf(p)] = append(staged[stageOf(p)], p)
	}
	want := map[stage]string{
		parked:    "source-after-park source-after-probe target-after-ready",
		committed: "source-after-commit source-after-running target-after-commit target-after-run target-after-running",
	}
	for s, names := range want {
		if got := strings.Join(staged[s], " "); got != names {
			t.Errorf("stage %d has %s, want %s: give a new point its stage in stageOf", s, got, names)
		}
	}
	if len(staged[before]) < 6 {
		t.Errorf("only %v come before parking", staged[before])
	}
}

func TestJudgeMoves(t *testing.T) {
	m := func(pid int, to id.Node, result string) api.Move {
		return api.Move{PID: id.HomePID(pid), To: to, Result: result}
	}
	firstEnd := time.UnixMilli(1000)
	late := api.Move{PID: 1, To: "n1", Result: "moved", EndedUnixMS: 2000}
	for _, c := range []struct {
		name  string
		moves []api.Move
		bad   bool
	}{
		{"spread", []api.Move{m(1, "n2", "moved"), m(2, "n3", "moved"), m(3, "n3", "refused")}, false},
		{"none", nil, true},
		{"only refused", []api.Move{m(1, "n2", "refused")}, true},
		{"home again", []api.Move{m(1, "n2", "moved"), m(1, "n1", "moved")}, true},
		{"home again after an end", []api.Move{m(1, "n2", "moved"), late}, false},
		{"back and forth", []api.Move{m(1, "n2", "moved"), m(1, "n3", "moved"), m(1, "n2", "moved")}, true},
		{"many", []api.Move{m(1, "n2", "moved"), m(2, "n2", "moved"), m(3, "n2", "moved"), m(4, "n2", "moved")}, true},
	} {
		if figures, err := judgeMoves("n1", c.moves, firstEnd, 3, true); (err != nil) != c.bad {
			t.Errorf("%s: %s, %v", c.name, figures, err)
		}
	}
}

func TestHasReason(t *testing.T) {
	rs := image.Refusals{{What: "seccomp", Why: "It has its own system-call filter, which stays.", Evidence: "Seccomp: 2"}, {What: "traced", Why: "no"}}
	for want, ok := range map[string]bool{"seccomp": true, "traced": false, "kvm": false} {
		if _, err := hasReason(rs, want); (err == nil) != ok {
			t.Errorf("%s: %v", want, err)
		}
	}
}
