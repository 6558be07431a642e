package order

import (
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/migrator/stay"
	"mosix/test/order/stays"
	"mosix/test/soak"
)

var (
	rewrite   = flag.Bool("rewrite", false, "TestManual and TestFaults write their files")
	staySeed  = flag.Uint64("stay", 0, "the only seed that TestStays runs")
	mostSeeds = flag.Uint64("most-seeds", math.MaxUint64, "TestFreshSeeds ends after so many seeds")
	scripts   = flag.String("scripts", "testdata/*.script", "the files that TestScripts runs")
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // a run makes much garbage, and keeps little
	os.Exit(m.Run())
}

// report fails the test with a script and the end of its trace.
func report(t *testing.T, s *Script, v *Violation) {
	t.Helper()
	t.Errorf("%v\nSave this as testdata/NAME.script:\n%v", v, s)
	var trace []string
	s.Run(Observer{Trace: &trace})
	t.Fatal("its last steps:\n", strings.Join(trace[max(0, len(trace)-150):], "\n"))
}

// try makes the next run of a search.
func try(t *testing.T, x *Search, o Observer) {
	t.Helper()
	s, v := x.Next(o)
	if v != nil {
		t.Log("found:", v)
		s = s.Shrink(v.Law)
		report(t, s, s.Run(Observer{}))
	}
}

// tryStay runs a seed of package stays.
func tryStay(t *testing.T, seed uint64, o stays.Observer) {
	t.Helper()
	v := stays.Run(seed, o)
	if v != nil {
		var trace []string
		stays.Run(seed, stays.Observer{Trace: &trace})
		t.Fatalf("found: %v\nRepeat it with -run Stays -stay %d\nits last steps:\n%s", v, seed, strings.Join(trace[max(0, len(trace)-150):], "\n"))
	}
}

// TestStays also checks that the runs reach each phase.
func TestStays(t *testing.T) {
	if *staySeed != 0 {
		tryStay(t, *staySeed, stays.Observer{})
		return
	}
	seeds := uint64(1200)
	if testing.Short() {
		seeds = 300
	}
	seen := map[stay.Phase]bool{stay.Ended: true} // the machine forgets such a process at once
	for seed := range seeds {
		tryStay(t, seed+1, stays.Observer{Seen: seen})
	}
	for _, rule := range slices.Concat(stay.HomePhases, stay.HostPhases) {
		if !seen[rule.Phase] {
			t.Errorf("no run reaches the phase %s", rule.Phase)
		}
	}
	for seed := range uint64(10) {
		var first, second []string
		stays.Run(seed, stays.Observer{Trace: &first})
		stays.Run(seed, stays.Observer{Trace: &second})
		if !slices.Equal(first, second) {
			t.Errorf("seed %d gives different traces", seed)
		}
	}
}

// TestSeeds also checks that the runs get somewhere: they reach each state that the models have.
func TestSeeds(t *testing.T) {
	seeds, seen, reached := 4000, map[Change]bool{}, map[string]bool{"Working": true, "Retired": true}
	if testing.Short() {
		seeds = 1000
	}
	x := NewSearch(0)
	for range seeds {
		try(t, x, Observer{Seen: seen})
	}
	for c := range seen {
		reached[c.To] = true
	}
	for _, s := range slices.Concat(States["home"], States["host"]) {
		if !reached[s.Name] {
			t.Errorf("no run reaches the state %s", s.Name)
		}
	}
}

func TestFreshSeeds(t *testing.T) {
	soak.Only(t, "order")
	first, n, began := soak.Seed(t)<<32, uint64(0), time.Now()
	defer func() { t.Logf("%d seeds in %v", n, time.Since(began).Round(time.Second/10)) }()
	var x *Search
	for d := soak.Duration(t); time.Since(began) < d && n < *mostSeeds; n++ {
		if n%100_000 == 0 { // limits its memory
			x = NewSearch(first + n)
		}
		try(t, x, Observer{})
		if n%5 == 0 {
			tryStay(t, first+n, stays.Observer{})
		}
	}
}

// TestScripts runs the scripts of faults that seeds have found.
func TestScripts(t *testing.T) {
	names, _ := filepath.Glob(*scripts)
	if len(names) == 0 {
		t.Fatal("no file matches ", *scripts)
	}
	for _, name := range names {
		t.Run(filepath.Base(name), func(t *testing.T) {
			s, err := Parse(read(t, name))
			if err != nil {
				t.Fatal(err)
			}
			if v := s.Run(Observer{}); v != nil {
				report(t, s, v)
			}
		})
	}
}

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// TestEqualTraces: a seed gives the same trace again, and so does the text of its script.
func TestEqualTraces(t *testing.T) {
	x, twin := NewSearch(1), NewSearch(1)
	for seed := range 100 {
		var first, second, third []string
		drawn, _ := x.Next(Observer{Trace: &first})
		twin.Next(Observer{Trace: &second})
		s, err := Parse(drawn.String())
		if err != nil {
			t.Fatal(err)
		}
		if s.Run(Observer{Trace: &third}); len(first) == 0 || !slices.Equal(first, second) || !slices.Equal(first, third) {
			t.Fatalf("seed %d gives different traces, of %d, %d and %d lines", seed, len(first), len(second), len(third))
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("protect: true\nthread1: send log\nsteps: leave, thread 1\n")
	f.Add("n1/7/8/1 home make 7 1 0\n")
	f.Fuzz(func(t *testing.T, text string) {
		new(Recording).Read(strings.NewReader(text))
		if s, err := Parse(text); err == nil {
			if _, err := Parse(s.String()); err != nil && !slices.ContainsFunc(s.Steps, func(x string) bool { return strings.TrimSpace(x) == "" }) {
				t.Error(err)
			}
		}
	})
}

func TestRecording(t *testing.T) {
	var r Recording
	r.Read(strings.NewReader("n1/7/8/1 home make 7 1 0\nn1/9/8/1 home make 7 1 0\nn1/7/8/1 home make 7 1 0\nn1/7/8/1 ho"))
	if len(r.Broken) != 1 || !strings.Contains(r.Broken[0], string(LawOnce)) || strings.Count(r.Last("n1/7/"), "make") != 2 {
		t.Errorf("broken: %q; last events: %s", r.Broken, r.Last("n1/7/"))
	}
}

// TestManual: docs/architecture.md has the laws and the tables that the Checker enforces.
func TestManual(t *testing.T) {
	const name, begin, end = "../../docs/architecture.md", "<!-- go test ./test/order -run Manual -rewrite -->\n", "<!-- end -->\n"
	var want strings.Builder
	for i, law := range Laws {
		fmt.Fprintf(&want, "%d. %s\n", i+1, law)
	}
	for _, x := range [][2]string{{"host", "guest"}, {"home", "shadow"}} {
		fmt.Fprintf(&want, "\n| thread of the %s | meaning | next |\n|---|---|---|\n", x[1])
		for _, s := range States[x[0]] {
			fmt.Fprintf(&want, "| %s | %s | %s |\n", s.Name, s.Meaning, s.Next)
		}
	}
	head, rest, _ := strings.Cut(read(t, name), begin)
	got, tail, ok := strings.Cut(rest, "\n"+end)
	if *rewrite && ok {
		if err := os.WriteFile(name, []byte(head+begin+want.String()+"\n"+end+tail), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != want.String() {
		t.Error("the manual differs: run this test with -rewrite")
	}
}

// TestVisits: the seeds reach visits, with and without the death of an agent.
func TestVisits(t *testing.T) {
	missing := []string{"    visit sends 1 of 1", "    visit sends 1 of 3", visitFails + " 1", visitFails + " 2"}
	x := NewSearch(0)
	for n := 0; n < 10_000 && len(missing) > 0; n++ {
		var trace []string
		try(t, x, Observer{Trace: &trace})
		missing = slices.DeleteFunc(missing, func(want string) bool {
			return slices.ContainsFunc(trace, func(line string) bool { return strings.HasPrefix(line, want) })
		})
	}
	if len(missing) > 0 {
		t.Errorf("no run has %q", missing)
	}
}
