package conformance

import (
	"context"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/ferry"
	"mosix/test/cluster"
	"mosix/test/heavy"
	"mosix/test/soak"
)

// levelEnv chooses how much is tested. quick (the default) runs each case at home, away, and for a
// second while it is moved all the time. full, which make soak sets, moves the cases for longer,
// and provokes each known fault. No case gets a second try.
const levelEnv = "CONFORMANCE"

// onlyEnv is a regular expression. Only matching cases run, such as exec/exec_of_a_script.
const onlyEnv = "CONFORMANCE_ONLY"

// atOnce is the number of cases that run at the same time. They spend most of their time waiting.
const atOnce = 8

// mostByTiming limits the cases that come home for a reason of byTiming. Usually there is none.
const mostByTiming = 20

var (
	programDir string
	runner     *Runner
)

// buildOnce builds the programs in programDir, and selects the cases.
var buildOnce = sync.OnceValues(func() (*Suite, error) {
	only, err := regexp.Compile(os.Getenv(onlyEnv))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", onlyEnv, err)
	}
	s, err := Build(programDir)
	if err != nil {
		return nil, err
	}
	s.Cases = slices.DeleteFunc(s.Cases, func(c Case) bool { return !only.MatchString(c.String()) })
	return s, nil
})

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "mosix-conformance-")
	if err == nil {
		err = os.Chmod(dir, 0o755)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	programDir = dir
	code := m.Run()
	if runner != nil {
		fmt.Println(summary(runner.Counted()))
	}
	cluster.RemovePrograms()
	os.RemoveAll(dir)
	os.Exit(code)
}

func summary(c Count) string {
	var b strings.Builder
	fmt.Fprintf(&b, "conformance: %d cases, %d runs, %d rounds, %d committed moves", len(runner.Suite.Cases), c.Runs, c.Rounds, c.Moved)
	slices.Sort(c.FreezeMS)
	if n := len(c.FreezeMS); n > 0 {
		fmt.Fprintf(&b, " (freeze %.1f ms in the middle, %.1f ms at most)", c.FreezeMS[n/2], c.FreezeMS[n-1])
	}
	var refused []string
	for what, n := range c.Refused {
		refused = append(refused, fmt.Sprintf("%d %s", n, what))
	}
	slices.Sort(refused)
	fmt.Fprintf(&b, ", refused: %s", strings.Join(refused, ", "))
	slices.Sort(c.Failed)
	fmt.Fprintf(&b, "; failed: %d", len(c.Failed))
	for _, why := range slices.Compact(c.Failed) {
		fmt.Fprintf(&b, "\n    %s", why)
	}
	return b.String()
}

// suite returns the built programs. It skips the test if this machine has no C compiler.
func suite(t *testing.T) *Suite {
	t.Helper()
	heavy.Test(t)
	feature.NeedPrograms(t, "cc")
	s, err := buildOnce()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// result is the result of a case in one mode.
type result struct {
	o    Outcome
	err  error
	took time.Duration
}

// runAll runs every case in all modes, atOnce cases at a time. It does not depend on the -parallel
// flag of go test.
func runAll(ctx context.Context, r *Runner, modes []Mode) map[Case]map[Mode]result {
	all := map[Case]map[Mode]result{}
	work := make(chan Case)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range atOnce {
		wg.Go(func() {
			for c := range work {
				of := map[Mode]result{}
				for _, mode := range modes {
					began := time.Now()
					o, err := r.Run(ctx, c, mode)
					of[mode] = result{o: o, err: err, took: time.Since(began)}
				}
				mu.Lock()
				all[c] = of
				mu.Unlock()
			}
		})
	}
	for _, c := range r.Suite.Cases {
		work <- c
	}
	close(work)
	wg.Wait()
	return all
}

// TestNative checks the cases themselves against this machine's kernel.
func TestNative(t *testing.T) {
	if os.Geteuid() == 0 && os.Getenv(onlyEnv) == "" { // TestConformance runs them on this kernel too, at home
		soak.Only(t, "conformance")
	}
	r := &Runner{Suite: suite(t)}
	all := runAll(t.Context(), r, []Mode{Native})
	for _, c := range r.Suite.Cases {
		t.Run(c.String(), func(t *testing.T) { check(t, r, c, Native, all[c][Native]) })
	}
}

// TestConformance runs every case at home, away, and while it is moved all the time, in one lab.
func TestConformance(t *testing.T) {
	cluster.Need(t)
	runner = startRunner(t, suite(t), lab.Options{Name: "conformance"})
	conform(t, runner, AtHome, Forwarded, Moving)
}

// startRunner returns a runner for s in a new lab of three nodes.
func startRunner(t *testing.T, s *Suite, o lab.Options) *Runner {
	o.Nodes, o.Bind = 3, s.Files
	r := &Runner{Suite: s, Cluster: cluster.Start(t, o), Home: "n1", Others: []id.Node{"n2", "n3"}, Seconds: 1}
	if os.Getenv(levelEnv) == "full" || os.Getenv(onlyEnv) != "" {
		r.Seconds = 5
	}
	return r
}

// conform runs the cases of r, and checks their results and whether they have stayed away.
func conform(t *testing.T, r *Runner, modes ...Mode) {
	all := runAll(t.Context(), r, modes)
	if os.Getenv(levelEnv) == "full" {
		provoke(t, r, all)
	}
	stayed, timed := 0, 0
	for _, c := range r.Suite.Cases {
		t.Run(c.String(), func(t *testing.T) {
			for _, mode := range modes {
				t.Run(string(mode), func(t *testing.T) { check(t, r, c, mode, all[c][mode]) })
			}
			o := all[c][Forwarded].o
			if o.WhyHome == "" {
				stayed++
			} else if byTiming.MatchString(o.WhyHome) {
				timed++
			}
			if err := checkPlace(c.String(), r.Cluster.Protects(), o.WhyHome); err != nil && o.Wrong == "" {
				t.Errorf("%v\n%s", err, r.Cluster.Says(o.PID))
			}
		})
	}
	t.Logf("%d of %d cases stayed away; %d came home because of their copies", stayed, len(all), timed)
	if timed > mostByTiming {
		t.Errorf("more than %d cases came home because of their copies", mostByTiming)
	}
}

// TestInContainers runs cases as PID 1 and as PID 2 with other UIDs than outside, under the seccomp profile of Podman. A case counts if
// it passes there at home. The level quick takes every sixteenth case. The tables of homeward.go do not
// apply: the profile refuses some calls, and PID 1 comes home for more.
func TestInContainers(t *testing.T) {
	cluster.Need(t)
	feature.Unless(t, cluster.HasEngines())
	all := *suite(t)
	c := cluster.Start(t, lab.Options{Name: "conformance-boxed", Nodes: 3, Bind: all.Files})
	for i, flags := range []string{"--as-pid-1 --uid 7", "--uid 0"} {
		launcher, err := c.Sandbox("n1", "--proc /proc --tmpfs /tmp --chdir /tmp "+flags)
		if err != nil {
			t.Fatal(err)
		}
		some := all
		some.Cases = nil
		for n, c := range all.Cases {
			isChosen := n%16 == 4*i || c.Name == "tgkill_of_oneself" // it checks si_uid
			// One case gives mosixctl a PID of its own namespace.
			if (isChosen || os.Getenv(levelEnv) == "full" || os.Getenv(onlyEnv) != "") && c.Name != "wait_with_a_blocked_signal" {
				some.Cases = append(some.Cases, c)
			}
		}
		r := &Runner{Suite: &some, Cluster: c, Home: "n1", Others: []id.Node{"n2", "n3"}, Seconds: 1, Launcher: launcher}
		tried, atHome := len(some.Cases), runAll(t.Context(), r, []Mode{AtHome})
		some.Cases = slices.DeleteFunc(some.Cases, func(c Case) bool { return atHome[c][AtHome].o.Wrong != "" })
		if t.Logf("as PID %d, %d of %d cases pass at home", i+1, len(some.Cases), tried); 4*len(some.Cases) < 3*tried {
			t.Errorf("too few cases pass at home")
		}
		for c, of := range runAll(t.Context(), r, []Mode{Forwarded, Moving}) {
			for mode, got := range of {
				if _, isKnown := knownFault(c, mode); !isKnown {
					t.Run(fmt.Sprintf("PID %d/%v/%s", i+1, c, mode), func(t *testing.T) { check(t, r, c, mode, got) })
				}
			}
		}
	}
}

// provoke repeats known faults that did not show, one by one and for longer. In every other try each
// move stops the process for a long time, so a fault that depends on the moment shows too.
func provoke(t *testing.T, r *Runner, all map[Case]map[Mode]result) {
	const tries, seconds = 24, 10
	defer func(before float64) { r.Seconds = before }(r.Seconds)
	r.Seconds = seconds
	arm := func(lines ...string) {
		for _, n := range append([]id.Node{r.Home}, r.Others...) {
			if err := r.Cluster.Arm(n, lines...); err != nil {
				t.Fatal(err)
			}
		}
	}
	defer arm()
	for c, of := range all {
		for mode, got := range of {
			for try := range tries {
				if _, isKnown := knownFault(c, mode); !isKnown || got.err != nil || got.o.Wrong != "" {
					break
				}
				if arm(); try%2 == 0 {
					arm(ferry.AtFreeze.Name()+" delay 150ms", ferry.AtComplete.Name()+" delay 100ms")
				}
				began := time.Now()
				got.o, got.err = r.Run(t.Context(), c, mode)
				got.took = time.Since(began)
				of[mode] = got
			}
		}
	}
}

// check compares the result of a case with the table of known faults.
func check(t *testing.T, r *Runner, c Case, mode Mode, got result) {
	t.Helper()
	if got.err != nil {
		t.Fatal(got.err)
	}
	t.Logf("%d rounds, %d moves, %.2f s", got.o.Rounds, got.o.Moved, got.took.Seconds())
	f, isKnown := knownFault(c, mode)
	switch {
	case got.o.Wrong != "" && isKnown:
		t.Skipf("known: %s; %s", f.why, got.o.Wrong)
	case got.o.Wrong != "":
		t.Errorf("%s\n%s", got.o.Wrong, r.Cluster.Says(got.o.PID))
	case isKnown && os.Getenv(levelEnv) == "full": // without provoke, a known fault need not show
		t.Errorf("the case passes now: remove it from the table of known faults (%s)", f.why)
	}
}

// TestMutations breaks rows of the system-call table, and a case must fail for each.
func TestMutations(t *testing.T) {
	soak.Only(t, "conformance")
	cluster.Need(t)
	s := suite(t)
	if os.Getenv(onlyEnv) != "" {
		t.Skipf("%s excludes cases", onlyEnv)
	}
	agent, err := BuildMutant(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range Mutations() {
		t.Run(m.Row, func(t *testing.T) {
			wrong, err := s.Notice(t.Context(), agent, m.Row)
			if err != nil {
				t.Fatal(err)
			}
			if wrong[m.Row] == "" {
				t.Errorf("%s passes although the row of %s is broken", m.Case, m.Row)
			}
			t.Log(wrong[m.Row])
		})
	}
}

// TestKnownFaultsAreCases checks that each line of the table of known faults has a reason and names
// an existing case. The tables of homeward.go must name existing cases too.
func TestKnownFaultsAreCases(t *testing.T) {
	s := suite(t)
	if os.Getenv(onlyEnv) != "" {
		t.Skipf("%s excludes cases", onlyEnv)
	}
	for _, name := range slices.Concat(forks, slices.Collect(maps.Keys(comesHome)), slices.Collect(maps.Keys(mayComeHome))) {
		if !slices.ContainsFunc(s.Cases, func(c Case) bool { return c.String() == name }) {
			t.Errorf("homeward.go names %s, but there is no such case", name)
		}
	}
	for _, table := range []map[string]excuse{knownAfterRestart, byThePause} {
		for name := range table {
			if !slices.ContainsFunc(s.Cases, func(c Case) bool { return c.String() == name }) {
				t.Errorf("restarts_test.go names %s, but there is no such case", name)
			}
		}
	}
	for name, f := range known {
		if !slices.ContainsFunc(s.Cases, func(c Case) bool { return c.String() == name }) {
			t.Errorf("the table of known faults names %s, but there is no such case", name)
		}
		if f.why == "" || len(f.modes) == 0 {
			t.Errorf("the table of known faults needs a longer reason for %s", name)
		}
	}
}
