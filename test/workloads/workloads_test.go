package workloads

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/heavy"
	"mosix/test/soak"
)

// levelEnv chooses how much is tested. quick (the default) makes three moves: out, on and home.
// full runs each mode by itself, with ten moves and more.
const levelEnv = "WORKLOADS"

// Values for lab.Options.Protect. A test that passes unprotected says why.
const byDefault, unprotected = "", "off"

var (
	programs *Programs
	runs     atomic.Int64
	mover    *Mover // nil until TestMoved has created a cluster
)

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "mosix-workloads-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	programs = NewPrograms(dir)
	code := m.Run()
	if mover != nil {
		c := mover.Counted()
		slices.Sort(c.FreezeMS)
		line := fmt.Sprintf("workloads: %d runs, %d committed moves, %d refused, %d failed and repeated, %d at home already", runs.Load(), c.Moved, c.Refused, len(c.Failed), c.CameHome)
		if n := len(c.FreezeMS); n > 0 {
			line += fmt.Sprintf("; freeze %.1f ms in the middle, %.1f ms at most", c.FreezeMS[n/2], c.FreezeMS[n-1])
		}
		fmt.Println(line)
	}
	cluster.RemovePrograms()
	os.RemoveAll(dir)
	os.Exit(code)
}

// bothWays runs test with the default protection, and without any.
func bothWays(t *testing.T, test func(t *testing.T, protect string)) {
	t.Parallel()
	t.Run("default", func(t *testing.T) { cluster.Parallel(t); test(t, byDefault) })
	t.Run("unprotected", func(t *testing.T) { cluster.Parallel(t); test(t, unprotected) })
}

// build builds w's programs. It skips the test if this machine cannot.
func build(t *testing.T, w Workload) {
	t.Helper()
	heavy.Test(t)
	if _, missing := programs.BuildAll([]Workload{w}); missing[w.Name] != nil {
		if errors.Is(missing[w.Name], ErrMissing) {
			feature.Unless(t, missing[w.Name])
		}
		t.Fatal(missing[w.Name])
	}
}

// TestNative checks the programs themselves, without a cluster. One round, and many rounds with
// many SIGSTOPs and SIGCONTs, must print the same.
func TestNative(t *testing.T) {
	soak.Only(t, "workloads")
	for _, w := range Table() {
		if w.InNode {
			continue // it looks at a whole node; TestMoved also runs it natively
		}
		t.Run(w.Name, func(t *testing.T) {
			t.Parallel()
			build(t, w)
			m := Machine{Bin: programs.Dir, Dir: t.TempDir()}
			once, err := Do(m, w, "native", nil)
			if err == nil {
				err = w.Check(once)
			}
			if err != nil {
				t.Fatal(err)
			}
			steps := func(pid int) error { time.Sleep(time.Second); return nil }
			if w.Stops {
				steps = func(pid int) error {
					return Storm(func() int { g, _ := syscall.Getpgid(pid); return g }, time.Second)(pid)
				}
			}
			long, err := Do(m, w, "storm", steps)
			if err == nil {
				err = w.Check(long)
			}
			if err != nil {
				t.Fatal(err)
			}
			same(t, "many rounds", once, long)
		})
	}
}

func same(t *testing.T, how string, native, r Result) {
	t.Helper()
	if string(native.Out) != string(r.Out) {
		t.Errorf("%s: it printed\n%s\nbut natively\n%s\nstderr:\n%s", how, r.Out, native.Out, r.Complaints)
	}
	if native.Status != r.Status {
		t.Errorf("%s: exit status %d, but natively %d", how, r.Status, native.Status)
	}
}

// TestMoved runs every workload natively on a node, and moved in all modes. Two workloads run at a
// time, in one lab.
func TestMoved(t *testing.T) { mover = moveAll(t, byDefault, Table()) }

// TestMovedUnprotected repeats the workloads that fork. Without a copy, all memory goes home for that.
func TestMovedUnprotected(t *testing.T) {
	names := []string{"children", "comehome", "cputime"}
	moveAll(t, unprotected, slices.DeleteFunc(Table(), func(w Workload) bool { return !slices.Contains(names, w.Name) }))
}

// moveAll starts a parallel subtest for each workload of list, and returns their mover.
func moveAll(t *testing.T, protect string, list []Workload) *Mover {
	cluster.Need(t)
	full := os.Getenv(levelEnv) == "full"
	files, _ := programs.BuildAll(list)
	c := cluster.Start(t, lab.Options{Name: "workloads", Nodes: 3, Protect: protect, Bind: files})
	mover := &Mover{Cluster: c, Home: "n1", Others: []id.Node{"n2", "n3"}}
	// Count the moves when the last subtest has ended. A parallel subtest only starts when this
	// function has returned.
	t.Cleanup(func() {
		if n := mover.Counted(); len(n.Failed) > mostFailures+n.Moved/20 {
			t.Errorf("%d moves failed beside %d that succeeded:\n%s", len(n.Failed), n.Moved, strings.Join(n.Failed, "\n"))
		}
	})
	for _, n := range mover.Others {
		if _, err := c.Shell(n, cluster.User1, "touch /tmp/of-the-host"); err != nil {
			t.Fatal(err)
		}
	}
	type mode struct {
		name  string
		steps func(Workload) func(int) error
	}
	modes := []mode{{"again", func(w Workload) func(int) error { return mover.Again(w, 3) }}}
	if full {
		modes = []mode{{"once", mover.Once}, {"round-trip", mover.RoundTrip}, {"again", func(w Workload) func(int) error { return mover.Again(w, 10) }}}
	}
	at := Node{Cluster: c, Name: mover.Home}
	two := make(chan struct{}, 2)
	for _, w := range list {
		t.Run(w.Name, func(t *testing.T) {
			build(t, w)
			t.Parallel()
			two <- struct{}{}
			defer func() { <-two }()
			run := func(mode string, steps func(int) error) (Result, bool) {
				if protect == byDefault { // TestMain prints the totals of TestMoved
					runs.Add(1)
				}
				r, err := Do(at, w, w.Name+"."+mode, steps)
				if err == nil {
					err = w.Check(r)
				}
				if err != nil {
					t.Errorf("%s: %v\n%s", mode, err, c.Says(r.PID))
				}
				return r, err == nil
			}
			native, ok := run("native", nil)
			if !ok {
				return
			}
			for _, mode := range modes {
				before := mover.Counted().Moved
				began := time.Now()
				if r, ok := run(mode.name, mode.steps(w)); ok {
					same(t, mode.name, native, r)
					t.Logf("%s: %.1f s, %s; about %d moves", mode.name, time.Since(began).Seconds(), last(r.Complaints), mover.Counted().Moved-before)
				}
			}
		})
	}
	return mover
}

func last(s string) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	return lines[len(lines)-1]
}
