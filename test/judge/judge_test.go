package judge

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/soak"
)

// fewScripts is the least number of scripts in make test.
const fewScripts = 16

var (
	seed      = flag.Int("seed", 1, "seed of the first script; each further script has the next one")
	count     = flag.Int("scripts", 0, "number of scripts; 0: 64 in make soak, and otherwise a varied part of those")
	duration  = flag.Duration("duration", 0, "draw scripts for this long, instead of -scripts; shrinking does not count")
	all       = flag.Bool("all", false, "continue after a finding, and report each kind of finding once")
	shrinking = flag.Duration("shrink", time.Minute, "time limit for shrinking one finding")
	onlyDisks = flag.String("disks", "", "use only the disks whose name matches this regular expression")
	onlyKinds = flag.String("kinds", "", "shrink only the kinds of findings that match this regular expression")
	confined  = flag.Int("confined", 4, "seeds that this number divides run in a container, with random seccomp filters")
	takeovers = flag.Duration("takeovers", 0, "kill a protected guest on its host about this often; no script runs in a container then")
	replay    = flag.String("script", "", "run the script in this file instead of drawn ones")
)

func TestMain(m *testing.M) {
	code := m.Run()
	cluster.RemovePrograms()
	os.Exit(code)
}

// start returns a lab whose caches are on, and the disks that this machine can mount. protect is
// lab.Options.Protect.
func start(t *testing.T, protect string) (*cluster.Cluster, map[string]*disk) {
	return startWith(t, protect, allDisks())
}

// startWith is start for the wanted disks.
func startWith(t *testing.T, protect string, wanted []*disk) (*cluster.Cluster, map[string]*disk) {
	cluster.Parallel(t)
	_, err := exec.LookPath("cc")
	feature.Unless(t, err)
	path, err := buildPlayer(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, lab.Options{Name: "judge", Nodes: 3, Protect: protect, Bind: []string{path}, Configure: func(_ id.Node, c *config.Config) { c.Cache = true }})
	if out, err := c.Shell(home, cluster.Root, "mkdir "+top+" && mount -t tmpfs -o mode=755 judge "+top+" 2>&1"); err != nil {
		t.Fatalf("mount %s: %v: %s", top, err, out)
	}
	disks := map[string]*disk{}
	for _, d := range wanted {
		if regexp.MustCompile(*onlyDisks).MatchString(d.name) {
			t.Run("mount "+d.name, func(t *testing.T) {
				feature.Unless(t, d.prepare(c))
				disks[d.name] = d
			})
		}
	}
	return c, disks
}

func TestJudge(t *testing.T) {
	c, disks := start(t, "")
	feature.Unless(t, cluster.HasEngines())
	sandbox, err := c.Sandbox(home, "--setenv JUDGE_SANDBOX 1")
	if err != nil {
		t.Fatal(err)
	}
	draw := orReplay(t, scripts(allDisks(), themes...).Example) // a seed gives the same script on every machine
	e := series{draw: draw, scripts: cmp.Or(*count, 64), sandbox: sandbox, killEvery: *takeovers}
	if *count == 0 && *duration == 0 && *replay == "" && !soak.Full() {
		e.wanted = addsVariety()
	}
	e.run(t, c, disks)
}

// orReplay returns draw, unless -script names a script.
func orReplay(t *testing.T, draw func(...int) script) func(...int) script {
	if *replay == "" {
		return draw
	}
	text, err := os.ReadFile(*replay)
	if err != nil || len(parseScript(string(text))) == 0 {
		t.Fatalf("%s has no script: %v", *replay, err)
	}
	return func(...int) script { return parseScript(string(text)) }
}

// series describes the scripts of a test.
type series struct {
	draw      func(seed ...int) script
	scripts   int               // their number, unless -duration is set
	wanted    func(script) bool // nil: all
	sandbox   []string          // launcher for the seeds of -confined
	killEvery time.Duration     // mean time between two kills of a guest; 0: none is killed
}

// run plays the scripts, and reports each kind of finding once.
func (e series) run(t *testing.T, c *cluster.Cluster, disks map[string]*disk) {
	if e.killEvery > 0 {
		e.sandbox = nil // killGuests finds a guest by its PID at home
		defer killGuests(t, c, e.killEvery, rand.New(rand.NewPCG(uint64(*seed), 0)))()
	}
	var sum totals
	var spent time.Duration
	kinds := map[string]int{}
	for n := *seed; (spent < *duration || *duration == 0 && n < *seed+e.scripts) && (*all || !t.Failed()) && len(disks) > 0; n++ {
		began, s := time.Now(), e.draw(n)
		d := disks[s.setting("disk")]
		if d == nil || e.wanted != nil && !e.wanted(s) {
			spent += time.Since(began)
			continue
		}
		if d.launcher = nil; n%*confined == 0 {
			d.launcher = e.sandbox
		}
		v, moved, err := try(c, d, s)
		if err != nil {
			t.Errorf("seed %d: %v", n, err)
			continue
		}
		spent += time.Since(began)
		sum.add(v, moved)
		for _, why := range moved.failed {
			t.Logf("seed %d: a move has failed: %s", n, why)
		}
		if v.unsteady != "" {
			t.Logf("seed %d: the unmoved runs on %s differ: %s", n, d.name, v.unsteady)
		}
		for _, f := range v.findings {
			if kinds[f.kind]++; kinds[f.kind] == 1 {
				logs := c.Says(moved.pids[v.suspect])
				t.Errorf("seed %d: %s\n%s%s%s", n, f.kind, describe(c, d, s, f), moved.complaints, logs)
			}
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		t.Logf("found in %d scripts: %s", kinds[kind], kind)
	}
	fmt.Printf("judge: %v\n", sum)
	if sum.scripts == 0 {
		t.Error("no script has run")
	}
	if sum.scripts >= fewScripts && e.killEvery == 0 && 2*sum.away < sum.calls {
		t.Error("less than half of the compared calls ran away from home")
	}
	if 20*sum.unsteady > max(sum.scripts, 50) {
		t.Error("the unmoved runs of more than 5 % of the scripts differ: the scripts depend on timing")
	}
}

// TestFound runs the scripts with which TestJudge or TestOutside has once found a fault.
func TestFound(t *testing.T) {
	t.Parallel()
	t.Run("default", func(t *testing.T) { replayFound(t, "") })
	// Most were found without protection, where a host answers small writes itself.
	t.Run("unprotected", func(t *testing.T) { replayFound(t, "off") })
}

func replayFound(t *testing.T, protect string) {
	c, disks := startWith(t, protect, slices.Concat(allDisks(), watchedDisks()))
	paths, _ := filepath.Glob("testdata/found/*")
	if len(paths) == 0 {
		t.Fatal("there are no scripts")
	}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		s := parseScript(string(text))
		if err != nil || disks[s.setting("disk")] == nil {
			t.Fatalf("%s has no script, or its disk is missing: %v", path, err)
		}
		if v, _, err := try(c, disks[s.setting("disk")], s); err != nil || len(v.findings) > 0 {
			t.Errorf("%s: %v, %v", path, v.findings, err)
		}
	}
}

// describe shrinks the script of a finding, and returns both as text.
func describe(c *cluster.Cluster, d *disk, s script, f finding) string {
	if regexp.MustCompile(*onlyKinds).MatchString(f.kind) {
		deadline := time.Now().Add(*shrinking)
		s = shrink(s, func(shorter script) bool {
			if time.Now().After(deadline) {
				return false
			}
			v, _, err := try(c, d, shorter)
			again := v.find(f.kind)
			if err != nil || again == nil {
				return false
			}
			f = *again
			return true
		})
	}
	return fmt.Sprintf("%s\nin this script (save it, and run it with -script FILE):\n%v", f.detail, s)
}

// addsVariety returns a function that accepts the first fewScripts scripts. After them it accepts only
// a script with a new disk, call or kind of race.
func addsVariety() func(script) bool {
	seen, n := map[string]bool{}, 0
	return func(s script) bool {
		before := len(seen)
		seen["disk "+s.setting("disk")], seen["race "+word(s.race(), 1)] = true, true
		for _, st := range s {
			for _, call := range st.calls {
				seen[word(call, 0)] = true
			}
		}
		n++
		return n <= fewScripts || len(seen) > before
	}
}
