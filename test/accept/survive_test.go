package accept

import (
	"errors"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/soak"
	"mosix/test/survive"
)

// site is like up, for the jobs of package survive.
func site(t *testing.T, o lab.Options) *survive.Site {
	t.Helper()
	s, err := survive.Up(o)
	must(t, err)
	t.Cleanup(func() { must(t, s.Down()) })
	return s
}

// TestRandomKills: jobs survive 500 kills and cuts of their host. A quarter of the takeovers has a
// copy every 50 ms.
func TestRandomKills(t *testing.T) {
	onlyFull(t)
	const k = survive.Kill
	for i, run := range []survive.Kills{
		{Takeovers: 375},
		{CopyEvery: 50 * time.Millisecond, Takeovers: 125},
	} {
		subtest(t, fmt.Sprint("copy_every=", run.CopyEvery), func(t *testing.T) {
			run.Jobs, run.Blows = 10, []survive.Blow{k, k, survive.Cut, k, k, survive.Power}
			run.Seed = soak.Seed(t) + 1000*uint64(i+1)
			count, err := run.Run(uninterrupted)
			t.Log("takeovers:", count)
			must(t, err)
		})
	}
	subtest(t, "without copies", func(t *testing.T) { must(t, survive.WithoutCopies()) })
}

var someCrashes = flag.String("crashes", "", "TestCopyCrashes runs only the crashes that match this regular expression")

// TestCopyCrashes kills guests, hosts and agents at every step of a copy and of a takeover.
func TestCopyCrashes(t *testing.T) {
	onlyFull(t)
	only, err := regexp.Compile(*someCrashes)
	must(t, err)
	list := survive.Crashes(survive.Guest, survive.Host, survive.HostAgent, survive.HomeAgent, survive.HomeAndGuest)
	list = slices.DeleteFunc(list, func(c survive.Crash) bool { return !only.MatchString(c.String()) })
	if len(list) == 0 {
		t.Fatal("-crashes selects no crash")
	}
	t.Logf("%d crashes", len(list))
	must(t, survive.RunCrashes(uninterrupted, list, func(c survive.Crash, err error) {
		if err != nil {
			t.Errorf("%v: %v", c, err)
		}
	}))
}

// TestPtraceCrashes kills an agent before each ptrace request of a move, a copy or a takeover.
func TestPtraceCrashes(t *testing.T) {
	onlyFull(t)
	deaths := 0
	for _, catches := range []bool{false, true} {
		for _, journey := range survive.Journeys {
			if catches && journey.IsOnHost() { // a host ends its calls with a trap anyway
				continue
			}
			subtest(t, fmt.Sprintf("%s,catches=%t", journey, catches), func(t *testing.T) {
				must(t, survive.Steps{Journey: journey, First: 1, Every: 1, Catches: catches}.Run(uninterrupted, func(step int, err error) {
					if deaths++; err != nil {
						t.Errorf("request %d: %v", step, err)
					}
				}))
			})
		}
	}
	t.Logf("%d deaths", deaths)
	if deaths == 0 {
		t.Error("the agent has never died")
	}
}

// TestSoftwareSurvives: real software gives the same results after its host is killed. Frequent
// copies make the programs continue from the middle of their work.
func TestSoftwareSurvives(t *testing.T) {
	onlyFull(t)
	for _, every := range []time.Duration{0, 300 * time.Millisecond} {
		subtest(t, fmt.Sprint("copy_every=", every), func(t *testing.T) {
			// With the quota, a program of several threads outlasts its moves.
			s := site(t, lab.Options{Name: "programs", CPUs: []float64{0.7}, Configure: func(_ id.Node, c *config.Config) { c.CopyEvery = config.Duration(every) }})
			for _, p := range survive.Programs {
				subtest(t, p.Name, func(t *testing.T) { must(t, s.Same(uninterrupted, p)) })
			}
		})
	}
}

// TestRecovery: a guest of 1 GiB runs at home 10 s after a power cut.
func TestRecovery(t *testing.T) {
	onlyFull(t)
	took, err := survive.Recovery(1024)
	t.Logf("%.1f s", took.Seconds())
	must(t, errors.Join(err, within("the takeover", took, 10*time.Second)))
}

// TestHabits: protection breaks no everyday use of a guest of 400 MiB. Each habit runs at home
// first, which shows that it expects what Linux does.
func TestHabits(t *testing.T) {
	onlyFull(t)
	s := site(t, lab.Options{Name: "habits"})
	for _, h := range survive.Habits {
		subtest(t, h.Name, func(t *testing.T) {
			if _, err := s.Play(uninterrupted, h, 1, ""); err != nil {
				t.Fatal("at home: ", err)
			}
			delay, err := s.Play(uninterrupted, h, 400, "n2")
			t.Logf("output waits %.2f s", delay.Seconds())
			must(t, err)
		})
	}
	must(t, s.Collect("n1"))
	t.Logf("%d came home for a call", len(s.Moved()[api.CauseComeHome]))
}
