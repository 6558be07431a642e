package survive

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/lab"
	"mosix/test/cluster"
)

func TestMain(m *testing.M) {
	code := m.Run()
	cluster.RemovePrograms()
	os.Exit(code)
}

// need checks for root, a C compiler and further programs. The tests mostly wait, so they run in parallel.
func need(t *testing.T, programs ...string) {
	t.Helper()
	cluster.Need(t)
	feature.NeedPrograms(t, append(programs, "cc")...)
	cluster.Parallel(t)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestCrashes(t *testing.T) {
	need(t)
	list := Crashes(Guest, HomeAgent)
	if len(list) == 0 {
		t.Fatal("there is no fault point of a copy or a takeover")
	}
	list = append(list, Crash{"copy-after-final", HostAgent})
	must(t, RunCrashes(t.Context(), list, func(c Crash, err error) {
		if err != nil {
			t.Errorf("%v: %v", c, err)
		}
	}))
}

func TestKills(t *testing.T) {
	for _, last := range []Blow{Cut, Power} {
		t.Run(string(last), func(t *testing.T) {
			need(t)
			count, err := Kills{Jobs: 4, Blows: []Blow{Kill, Kill, last}, Seed: 1}.Run(t.Context())
			must(t, err)
			if count[Kill] == 0 || count[last] == 0 {
				t.Errorf("takeovers: %v", count)
			}
		})
	}
}

// TestSignalsDuringSilence: more signals than the shadow's ring takes wait for the takeover.
func TestSignalsDuringSilence(t *testing.T) {
	need(t)
	s, err := Up(lab.Options{Name: "silence"})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	must(t, s.withJobs(Watch{}, []Mix{Quiet().With(Mix{"signals": 10})}, func(js []*Job) error {
		j := js[0]
		return errors.Join(j.send("n2"), j.advance(5), s.Isolate("n2", true), j.awaitHome(), j.advance(5))
	}))
}

func TestEffectsWithoutCopies(t *testing.T) {
	need(t)
	must(t, WithoutCopies())
}

func TestTerminal(t *testing.T) {
	need(t)
	must(t, Terminal())
}

func TestPool(t *testing.T) {
	need(t, Python)
	must(t, Pool(t.Context(), Kill, Power))
}

// TestUnprotected: the job passes at home and on a host, and its check notices a loss.
func TestUnprotected(t *testing.T) {
	need(t)
	s, err := Up(lab.Options{Name: "unprotected", Protect: string(config.ProtectOff)})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	mixes := []Mix{Full().With(Mix{"child": 20})}
	must(t, s.withJobs(Watch{}, mixes, func(js []*Job) error {
		return errors.Join(js[0].advance(50), js[0].send("n2"), js[0].advance(50))
	}))
	if err := s.withJobs(Watch{}, []Mix{Quiet()}, func(js []*Job) error { return s.killPrinting(js[0]) }); !errors.Is(err, ErrLost) {
		t.Errorf("an unprotected guest was killed: %v", err)
	}
}

func TestLedger(t *testing.T) {
	// history returns three lines. Two histories have only their first line in common.
	history := func(random uint64) (lines []string) {
		var hash uint64
		for step := range uint64(3) {
			hash = mix(mix(mix(mix(hash, step), 0), random*step), 0)
			lines = append(lines, fmt.Sprint(step, step, 0, random*step, 0, hash))
		}
		return lines
	}
	a, b, notice := history(1), history(2), "mosix: a notice"
	for name, c := range map[string]struct {
		ok    bool
		lines []string
	}{
		"whole":          {true, []string{a[0], a[1], a[2], "end 3"}},
		"lost":           {false, []string{a[0], a[2]}},
		"lost last line": {false, []string{a[0], a[1], "end 3"}},
		"spliced":        {false, []string{a[0], a[1], b[2]}},
		"notice":         {false, []string{a[0], notice}},
		"repeated":       {false, []string{a[0], a[1], b[1]}},
	} {
		l := ledger{}
		var err error
		for _, line := range c.lines {
			err = errors.Join(err, l.add(line))
		}
		if (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestSteps takes a sample of the steps. make soak tries them all.
func TestSteps(t *testing.T) {
	for _, k := range []Steps{{Out, 1, 9, false, false}, {Out, 2, 29, true, true}, {Home, 3, 9, false, false}, {Takeover, 4, 13, true, false}, {Return, 1, 1, false, false}} {
		t.Run(fmt.Sprint(k.Journey, ",", k.Catches), func(t *testing.T) {
			need(t)
			deaths := 0
			must(t, k.Run(t.Context(), func(step int, err error) {
				if deaths++; err != nil {
					t.Errorf("request %d: %v", step, err)
				}
			}))
			if deaths == 0 {
				t.Error("the agent has not died")
			}
		})
	}
}
