package workloads

import (
	"errors"
	"fmt"
	"testing"

	"mosix/homeproxy/guest"
	"mosix/internal/feature"
	"mosix/test/cluster"
	"mosix/test/soak"
)

// startSlurpers starts testdata/c/slurp.c: a writer at home, two readers on n2 and one at home.
func startSlurpers(t *testing.T, protect string) (*cluster.Cluster, []*namer) {
	c := startCaching(t, protect, "slurp")
	ns := startFour(t, c, "slurp")
	ns[0].must(t, c, "publish 1 rename")
	ns[0].must(t, c, "age")
	return c, ns
}

func shell(t *testing.T, c *cluster.Cluster, script string) {
	t.Helper()
	if out, err := c.Shell("n1", cluster.User1, script); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// TestSmallFiles: guests that open, read and close a small file see each change of it at home.
func TestSmallFiles(t *testing.T) {
	cluster.Parallel(t)
	c, ns := startSlurpers(t, byDefault)
	writer, reader := ns[0], ns[1]
	before := guestOnN2(t, c, reader.pid).ForwardedCalls
	reader.must(t, c, "slurp 1")
	t.Logf("100 readings of a file have sent %d calls home", guestOnN2(t, c, reader.pid).ForwardedCalls-before)
	t.Log("a close releases locks before the next call")
	for range 20 {
		reader.must(t, c, "lock")
		ns[3].must(t, c, "lock")
	}
	t.Log("permissions")
	shell(t, c, "chmod 0 doc")
	reader.must(t, c, "denied")
	shell(t, c, "chmod 640 doc")
	for i, how := range []string{"rename", "recreate", "write", "map"} {
		t.Log(how)
		writer.must(t, c, "age")
		reader.must(t, c, fmt.Sprint("slurp ", i+1))
		writer.must(t, c, fmt.Sprintf("publish %d %s", i+2, how))
		for _, n := range ns[1:3] {
			n.must(t, c, fmt.Sprint("slurp ", i+2))
		}
	}
	writer.must(t, c, "age")
	reader.must(t, c, "slurp 5")
	writer.must(t, c, "publish 9 poke")
	reader.must(t, c, "slurp 9")
}

// TestSmallFileAndLandlock: the rules of a process hold, although another guest of its user may read the file.
func TestSmallFileAndLandlock(t *testing.T) {
	cluster.Parallel(t)
	c, ns := startSlurpers(t, byDefault)
	for _, n := range ns[1:3] {
		n.must(t, c, "humble") // now /proc shows the same rights for both
		n.must(t, c, "slurp 1")
	}
	said, err := ns[2].ask("confine")
	if said == "no Landlock\n" {
		feature.Unless(t, errors.New("a kernel with Landlock"))
	}
	if err != nil || said != "" {
		t.Fatalf("%v, %s", err, said)
	}
	ns[2].must(t, c, "denied")
}

// TestCrashBeforeEarlyAnswer: the host's agent dies when its journal has a read or a write whose thread
// has no answer yet. The call must have its effect once.
func TestCrashBeforeEarlyAnswer(t *testing.T) {
	cluster.Parallel(t)
	// The next agent must serve the guest. A protected one may continue from its copy instead.
	c, ns := startSlurpers(t, unprotected)
	for _, request := range []string{"steps", "lines"} {
		crashAt(t, c, "n2", guest.BeforeEarlyAnswer.Name(), func() {
			for !c.Hit("n2", guest.BeforeEarlyAnswer.Name()) && !t.Failed() {
				ns[1].must(t, c, request)
			}
		})
	}
}

// TestSmallFilesInOrder lets a process at home replace a file again and again. Readers away get whole
// editions, and never an older one than they know of. Agents die, the link breaks, and a reader moves.
func TestSmallFilesInOrder(t *testing.T) {
	bothWays(t, testSmallFilesInOrder) // after a crash, a protected guest may continue at home
}

func testSmallFilesInOrder(t *testing.T, protect string) {
	c, ns := startSlurpers(t, protect)
	ns[0].must(t, c, "churn")
	whileDisturbed(t, c, ns[1].pid, soak.Size(4, 8), func(kills bool) {
		births := 1
		if kills { // a new thread can fail if an agent is killed: docs/limits.md
			births = 0
		}
		for _, n := range ns[1:3] {
			n.must(t, c, fmt.Sprint("follow ", births))
		}
	})
	shell(t, c, "touch enough")
	if said, err := ns[0].answer(); err != nil || said != "" {
		t.Errorf("the writer: %v, %s", err, said)
	}
}
