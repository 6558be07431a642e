package accept

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/soak"
	"mosix/test/software"
)

// TestRealSoftware runs the programs of test/software unmoved, and again while they
// move among three nodes.
func TestRealSoftware(t *testing.T) {
	onlyFull(t)
	list, err := software.Table()
	must(t, err)
	folder := filepath.Join(t.TempDir(), software.Folder)
	must(t, os.Mkdir(folder, 0o755))
	must(t, software.Unpack(folder))
	command(t, "go", "build", "-o", folder+"/", "./test/software/goroutines")
	// The time limits of the scripts are for guests without copies. TestSoftwareSurvives has copies.
	c := up(t, lab.Options{Name: "software", Nodes: 3, Protect: "off", Policy: "none", Bind: []string{folder}})
	moves := 0
	for _, s := range list {
		subtest(t, s.Name, func(t *testing.T) {
			if m := s.Missing(); len(m) > 0 {
				t.Fatalf("it needs %s: install %s", strings.Join(m, " "), strings.Join(s.Packages, " "))
			}
			must(t, s.Prepare(folder))
			native, err := software.Do(uninterrupted, c, "n1", s, nil)
			if err = errors.Join(err, software.Clear(c, "n1")); err != nil {
				t.Fatal("unmoved: ", err)
			}
			before, err := software.ComeHomes(c)
			must(t, err)
			m := &software.Mover{Cluster: c, Home: "n1", Nodes: []id.Node{"n1", "n2", "n3"}, Age: 200 * time.Millisecond, Between: 300 * time.Millisecond,
				AtOnce: 4, Rand: rand.New(rand.NewPCG(soak.Seed(t), 2))}
			moved, err := software.Do(uninterrupted, c, "n1", s, m)
			n := m.Counted()
			moves += n.Moved
			if err = errors.Join(err, software.Clear(c, "n1")); err != nil {
				t.Errorf("%v; it says: %s", err, tail(moved.Said, 10))
			} else if d := software.Differ(native, moved); d != "" {
				t.Errorf("%s\n%s", d, tail(moved.Said, 40))
			}
			homes, err := software.ComeHomes(c)
			must(t, err)
			for call := range homes {
				if homes[call] -= before[call]; homes[call] == 0 {
					delete(homes, call)
				}
			}
			t.Logf("%d moves (%s), %.0f s unmoved, %.0f s moved, status %d, %d lines", n.Moved, software.Most(n.Processes),
				native.Took.Seconds(), moved.Took.Seconds(), native.Status, strings.Count(native.Out, "\n"))
			t.Logf("refused: [%s]; came home for: [%s]", software.Most(n.Refused), software.Most(homes))
			for _, f := range n.Failed[:min(len(n.Failed), 5)] {
				t.Logf("a move failed (%d did): %s", len(n.Failed), f)
			}
			for _, x := range software.Unlisted(homes) {
				t.Errorf("it came home %s", x)
			}
		})
	}
	if moves == 0 {
		t.Error("nothing was moved")
	}
}
