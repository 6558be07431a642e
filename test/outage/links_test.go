package outage

import (
	"cmp"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/lab/link"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// scribbler is a process of testdata/scribble.c whose home is n1.
type scribbler struct {
	t   *testing.T
	c   *cluster.Cluster
	pid int
}

// linked creates a lab of two nodes that have the program scribble.
func linked(t *testing.T, o lab.Options) *cluster.Cluster {
	t.Helper()
	_, err := exec.LookPath("cc")
	feature.Unless(t, err)
	program := filepath.Join(t.TempDir(), "scribble")
	if err := cluster.Compile(program, "-O2", "-pthread", "testdata/scribble.c"); err != nil {
		t.Fatal(err)
	}
	o.Bind, o.Policy = []string{program}, cmp.Or(o.Policy, "none")
	return cluster.Start(t, o)
}

func shape(t *testing.T, c *cluster.Cluster, profile string, change func(*link.Shape)) {
	t.Helper()
	s, err := link.Profile(profile)
	if change != nil {
		change(&s)
	}
	if err := errors.Join(err, c.Shape("n1", "n2", s)); err != nil {
		t.Fatal(err)
	}
}

func scribble(t *testing.T, c *cluster.Cluster, args string) scribbler {
	t.Helper()
	return scribbleWith(t, c, "scribble "+args)
}

// scribbleWith starts a command line whose program is scribble, or a copy of it.
func scribbleWith(t *testing.T, c *cluster.Cluster, command string) scribbler {
	t.Helper()
	out, err := c.Shell("n1", cluster.User1, `sh -c 'exec `+command+` >said.$$ 2>&1' >/dev/null 2>&1 & until [ -e ready.$! ]; do sleep 0.05; done; echo $!`)
	pid, err2 := strconv.Atoi(out)
	if err != nil || err2 != nil {
		t.Fatalf("%q, %v", out, err)
	}
	return scribbler{t, c, pid}
}

func (s scribbler) move(to string) api.MigrateResult {
	s.t.Helper()
	r, err := s.c.Migrate("n1", cluster.User1, s.pid, to)
	if err != nil || r.Result != api.ResultMoved {
		s.t.Fatalf("to %s: %+v, %v\n%s", to, r, err, s.c.Says(s.pid))
	}
	return r
}

// awaitProgress waits until a move of s has sent some of its memory.
func (s scribbler) awaitProgress() {
	s.t.Helper()
	until(s.t, s.c, time.Minute, "ps shows the progress of the move", func() bool {
		p, err := s.c.Process("n1", s.pid)
		return err == nil && p.Progress != nil && p.Progress.SentBytes > 2<<20 && p.Progress.LeftMS > 0
	})
}

// end checks that s runs on a node, and that its memory is whole.
func (s scribbler) end(on id.Node) {
	s.t.Helper()
	until(s.t, s.c, time.Minute, "it runs on "+string(on), func() bool {
		p, err := s.c.Process("n1", s.pid)
		return err == nil && p.Where == on && p.State != api.ProcessMoving
	})
	line := fmt.Sprintf("kill %d; for i in $(seq 600); do [ -s said.%[1]d ] && break; sleep 0.1; done; cat said.%[1]d", s.pid)
	if out, err := s.c.Shell("n1", cluster.User1, line); out != "whole" {
		s.t.Errorf("%q, %v", out, err)
	}
}

// TestLongerThanTheLease: the way home takes longer than the lease. A sleeping guest is copied while it
// sleeps. Shared memory can only be sent in the freeze, and the guest survives that too.
func TestLongerThanTheLease(t *testing.T) {
	cluster.Parallel(t)
	feature.Need(t, feature.PagemapScan)
	// All memory must travel home. A protected guest sends only what its copy lacks.
	// The way out is shaped too: after 1 GB/s, the host would expect a freeze that is too short for precopy.
	c := linked(t, lab.Options{Name: "slow", Protect: unprotected, Link: "gige", Configure: func(_ id.Node, c *config.Config) {
		c.Lease, c.MoveLease = config.Duration(4*time.Second), config.Duration(3*time.Second)
	}})
	private, shared := scribble(t, c, "20 0 random"), scribble(t, c, "20 0 shared")
	private.move("n2")
	shared.move("n2")
	shape(t, c, "vpn", nil)
	if r := private.move(api.ToHome); r.Rounds == 0 {
		t.Errorf("a sleeping guest got no precopy: %+v", r)
	}
	shared.move(api.ToHome)
	private.end("n1")
	shared.end("n1")
}

// TestWriters: a process that writes faster than the link carries is slowed down, in both directions.
// Its memory stays whole. How well that works depends on the machine's load: package migrator tests it.
func TestWriters(t *testing.T) {
	cluster.Need(t)
	feature.Need(t, feature.PagemapScan)
	// All memory must travel home. A protected guest sends only what its copy lacks.
	c := linked(t, lab.Options{Name: "writers", Protect: unprotected, Link: "fast", CPUs: []float64{0.3}})
	for _, threads := range []string{"1", "3"} {
		s := scribble(t, c, "16 "+threads+" random")
		for _, to := range []string{"n2", api.ToHome} {
			if r := s.move(to); r.Rounds < 2 || !strings.Contains(agentLog(t, c, r.From), fmt.Sprintf(`slowed down" process=%d@n1`, s.pid)) {
				t.Errorf("%s threads to %s: %+v", threads, to, r)
			}
		}
		s.end("n1")
	}
}

// TestBalancerGivesUp: the balancer does not freeze a writer, and remembers why.
func TestBalancerGivesUp(t *testing.T) {
	cluster.Need(t)
	feature.Need(t, feature.PagemapScan)
	c := linked(t, lab.Options{Name: "givesup", Link: "fast", CPUs: []float64{0.2}, Policy: "default"})
	onNode(t, c, "n2", "mosixctl block")
	onNode(t, c, "n1", "timeout 100 sh -c 'while :; do :; done' >/dev/null 2>&1 &") // root's process stays
	s := scribble(t, c, "32 1 random")                                              // a smaller one would be slowed down and moved
	onNode(t, c, "n2", "mosixctl unblock")
	until(t, c, 90*time.Second, "a move ends", func() bool {
		moves := onNode(t, c, "n1", "mosixctl moves --json")
		return strings.Contains(moves, "max_freeze") || strings.Contains(moves, `"moved"`)
	})
	log, err := c.AgentLog("n1")
	if err == nil && strings.Contains(log, "is slowed down") { // after a late decision the writer is old enough for that
		s.end("n2")
		return
	}
	if p, err := c.Process("n1", s.pid); err != nil || p.WrittenPerSecond < 12e6 || p.Moves > 0 {
		t.Errorf("%+v, %v", p, err)
	}
	s.end("n1")
}

// TestLongFreeze: the balancer gives a freeze up for a slow target, but not for steps that are already done.
func TestLongFreeze(t *testing.T) {
	cluster.Parallel(t)
	c := linked(t, lab.Options{Name: "longfreeze", CPUs: []float64{0.1}, Policy: "default"})
	if err := errors.Join(c.Arm("n1", ferry.AtPark.Name()+" delay 800ms"), c.Arm("n2", ferry.AtComplete.Name()+" delay 2s once")); err != nil {
		t.Fatal(err)
	}
	onNode(t, c, "n1", "timeout 100 sh -c 'while :; do :; done' >/dev/null 2>&1 &") // root's process stays
	scribble(t, c, "1 1 random").end("n2")
	if moves := onNode(t, c, "n1", "mosixctl moves --json"); !strings.Contains(moves, "the freeze has lasted") {
		t.Errorf("no move was given up: %s", moves)
	}
}

// TestBadLinks: stalls, loss and a broken connection abort no move, and nothing is sent twice.
func TestBadLinks(t *testing.T) {
	cluster.Parallel(t)
	feature.Need(t, feature.PagemapScan)
	// All memory must travel home. A protected guest sends only what its copy lacks.
	c := linked(t, lab.Options{Name: "bad", Protect: unprotected, Link: "fast"})
	const size = 40 << 20
	s := scribble(t, c, "40 0 random")
	healed := make(chan error, 1)
	go func() {
		wait.Until(time.Minute, func() bool { p, _ := c.Process("n1", s.pid); return p.Progress != nil && p.Progress.SentBytes > size/4 })
		err := c.Link("n1", "n2", true)
		wait.Until(time.Minute, func() bool { return strings.Contains(agentLog(t, c, "n1"), "connecting again") })
		healed <- errors.Join(err, c.Link("n1", "n2", false))
	}()
	if r, err := s.move("n2"), <-healed; err != nil || r.Bytes > size*5/4 || !strings.Contains(agentLog(t, c, "n1"), "connecting again") {
		t.Errorf("%+v, %v", r, err)
	}
	shape(t, c, "wifi", func(s *link.Shape) { s.Loss, s.Stall, s.Every = 0.01, time.Second, 3*time.Second })
	s.move(api.ToHome)
	if log := agentLog(t, c, "n1"); strings.Contains(log, "a homecoming has failed") {
		t.Errorf("the move needed a second try:\n%s", log)
	}
	s.end("n1")
}

// TestCompression: a slow link gets compressed memory. A damaged frame fails the move, and nothing else.
func TestCompression(t *testing.T) {
	cluster.Parallel(t)
	// All memory must travel home. A protected guest sends only what its copy lacks.
	c := linked(t, lab.Options{Name: "packed", Protect: unprotected, Link: "vpn"})
	s := scribble(t, c, "16 0 text")
	for from, to := range [][2]string{{"n1", "n2"}, {"n2", "n1"}} {
		node := id.Node(to[0])
		if err := c.Arm(node, ferry.DamagesFrame.Name()+" error once"); err != nil {
			t.Fatal(err)
		}
		if from == 0 { // home would ask a host again by itself
			if r, err := c.Migrate("n1", cluster.User1, s.pid, to[1]); err != nil || r.Result != api.ResultFailed || !strings.Contains(r.Error, "compressed block") {
				t.Errorf("%+v, %v", r, err)
			}
		}
		// The clock chooses the codec, and the weaker one leaves less than half.
		if r := s.move(to[1]); r.Bytes > 8<<20 || !c.Hit(node, ferry.DamagesFrame.Name()) {
			t.Errorf("to %s: %+v", to[1], r)
		}
	}
	s.end("n1")
}

// TestCtrlC cancels a move in each direction.
func TestCtrlC(t *testing.T) {
	cluster.Parallel(t)
	feature.Need(t, feature.PagemapScan)
	// All memory must travel home. A protected guest sends only what its copy lacks.
	c := linked(t, lab.Options{Name: "ctrlc", Protect: unprotected})
	here, there := scribble(t, c, "64 0 random"), scribble(t, c, "64 1 random")
	there.move("n2")
	shape(t, c, "vpn", nil)
	for to, s := range map[string]scribbler{"n2": here, api.ToHome: there} {
		said := make(chan string, 1)
		go func() {
			out, _ := c.Shell("n1", cluster.User1, fmt.Sprintf("echo $$ >command; exec mosixctl migrate %d %s 2>&1", s.pid, to))
			said <- out
		}()
		s.awaitProgress()
		if _, err := c.Shell("n1", cluster.User1, "kill -INT $(cat command)"); err != nil {
			t.Fatal(err)
		}
		if out := <-said; !strings.Contains(out, "the move was cancelled") {
			t.Errorf("to %s: %s", to, out)
		}
	}
	here.end("n1")
	there.end("n2")
}

// TestStranded: a guest that begins to write a large file comes home by itself, and status shows the link.
func TestStranded(t *testing.T) {
	cluster.Parallel(t)
	c := linked(t, lab.Options{Name: "stranded", Link: "vpn", Policy: "default"})
	s := scribble(t, c, "1 0 text")
	s.move("n2")
	if _, err := c.Shell("n1", cluster.User1, fmt.Sprint("kill -USR1 ", s.pid)); err != nil {
		t.Fatal(err)
	}
	s.end("n1")
	if out := onNode(t, c, "n1", "mosixctl status; mosixctl doctor || true"); strings.Count(out, "Mbit/s, round trip") != 2 {
		t.Errorf("status and doctor do not show the link:\n%s", out)
	}
}
