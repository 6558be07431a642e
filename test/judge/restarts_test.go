package judge

import (
	"cmp"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/test/cluster"
	"mosix/test/soak"
)

// knownAfterRestart matches the open faults in docs/checkpoint-reference.md.
var knownAfterRestart = regexp.MustCompile(`: (ino|dev|atime|btime)$`)

// TestRestarts saves each script with --stop at a random moment, and restarts it. A refused one must be right too.
func TestRestarts(t *testing.T) {
	soak.Only(t, "restarts")
	c, disks := start(t, "")
	counts, random := map[string]int{}, rand.New(rand.NewPCG(soak.Seed(t), 0))
	for n := *seed; n < *seed+cmp.Or(*count, 64); n++ {
		s := parseScript(regexp.MustCompile(`watch=\S+`).ReplaceAllString(scripts(allDisks(), themes...).Example(n).String(), "watch=0")) // inotify is refused
		d := disks[s.setting("disk")]
		if d == nil {
			counts["left out"]++
			continue
		}
		run := func(mode string, launcher []string) trace {
			d.launcher = launcher
			got, err := play(c, d, s, mode)
			if err != nil {
				t.Errorf("seed %d: %v", n, err)
			}
			return got
		}
		began, slow := time.Now(), run("slow", nil)
		saved := run("slow", cluster.WithRestart(time.Duration(random.Int64N(int64(time.Since(began)/2))), 0))
		v := compare(s, d, saved, slow, run("home", nil))
		remade := slices.ContainsFunc(v.findings, func(f finding) bool { return strings.HasSuffix(f.kind, ": btime") })
		isNew := func(f finding) bool {
			return !knownAfterRestart.MatchString(f.kind) && !(remade && strings.HasSuffix(f.kind, ": ctime"))
		}
		if len(v.findings) > 0 && !slices.ContainsFunc(v.findings, isNew) {
			t.Log(n, v.findings)
			counts["known fault"]++
		} else if len(v.findings) > 0 || saved.restart.How == "failed" {
			t.Errorf("seed %d, %v: %v\n%v", n, saved.restart, v.findings, s)
		} else if counts[saved.restart.How]++; saved.restart.How != "continued" {
			t.Log(n, saved.restart)
		}
	}
	if t.Log(counts); counts["continued"] == 0 {
		t.Error("no script has continued")
	}
}
