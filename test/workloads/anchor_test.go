package workloads

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mosix/homeproxy/guest"
	"mosix/homeproxy/shadow"
	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/soak"
	"mosix/test/wait"
)

// sharer is a process that runs testdata/c/anchor.c.
type sharer struct {
	*namer
	t *testing.T
	c *cluster.Cluster
}

// startSharer returns a process that is on n2, while its children and their shared memory are on n1.
func startSharer(t *testing.T, protect string) sharer {
	w := Workload{Name: "anchor", Uses: []string{"anchor"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "anchor", Nodes: 2, Protect: protect, Bind: files})
	n, err := startAnswering(c, "anchor")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.in.Close() })
	s := sharer{n, t, c}
	s.move("n2")
	return s
}

func (s sharer) do(request string) { s.t.Helper(); s.must(s.t, s.c, request) }

func (s sharer) move(to string) {
	s.t.Helper()
	if r, err := s.c.Migrate("n1", cluster.User1, s.pid, to, "--alone"); err != nil || r.Result != api.ResultMoved {
		s.t.Fatalf("%v: %+v\n%s", err, r, s.c.Says(s.pid))
	}
}

func (s sharer) is(state, after string) {
	s.t.Helper()
	if _, ok := wait.Until(20*time.Second, func() bool { p, _ := s.c.Process("n1", s.pid); return p.State == state }); !ok {
		s.t.Fatalf("after %s the process is not %s\n%s", after, state, s.c.Says(s.pid))
	}
}

// TestAnchored: counters, locks and semaphores work at a distance. For other uses the process comes home.
func TestAnchored(t *testing.T) {
	cluster.Parallel(t)
	// Each access would force a copy, and the guest could go home for that.
	s := startSharer(t, unprotected)
	for _, request := range []string{"count 10000", "threads 100000", "waits"} {
		s.do(request)
		s.is(api.ProcessAway, request)
	}
	var e api.Explanation
	if err := s.c.Mosixctl("n1", cluster.User1, &e, "explain", fmt.Sprint(s.pid)); err != nil || len(e.Anchors) != 2 || e.Anchors[0].Touches+e.Anchors[1].Touches == 0 {
		t.Errorf("explain: %v, %+v", err, e.Anchors)
	}
	for _, request := range []string{"write", "writev", "readv", "stos 4", "protect", "below", "relative", "often 100000", "lock"} {
		s.do(request)
		s.is(api.ProcessHome, request)
		if request == "lock" {
			if r, _ := s.c.Migrate("n1", cluster.User1, s.pid, "n2", "--alone"); !strings.Contains(r.Refusals.String(), "robust") {
				t.Fatalf("with a robust mutex: %+v", r)
			}
			s.do("unlock")
		}
		s.move("n2")
	}
	s.do("replace") // private memory at the addresses of shared memory
	s.is(api.ProcessAway, "replace")
	s.move("home")
	s.do("replaced")
	s.do("count 10")
}

// TestAnchoredCounter: three processes increment a counter millions of times, while one of them moves,
// agents die and the link breaks.
func TestAnchoredCounter(t *testing.T) {
	cluster.Parallel(t)
	s := startSharer(t, byDefault)
	const step = 50000
	for rounds := 0; rounds < soak.Size(1_000_000, 10_000_000); {
		whileDisturbed(t, s.c, s.pid, 4, func(bool) { s.do(fmt.Sprint("count ", step)); rounds += step })
	}
}

// TestCrashDuringCopiedTouch: the touch of a protected guest shares the stop of its copy. It is executed once,
// whether the next agent serves the guest or home takes over.
func TestCrashDuringCopiedTouch(t *testing.T) {
	for _, point := range []*fault.Point{guest.TouchAside, guest.TouchAnswered} {
		t.Run(point.Name(), func(t *testing.T) {
			cluster.Parallel(t)
			s := startSharer(t, byDefault)
			crashAt(t, s.c, "n2", point.Name(), func() { s.do("increment") })
			s.do("count 10")
		})
	}
}

// TestCrashDuringTouch: an instruction is executed once, at whichever step an agent dies.
func TestCrashDuringTouch(t *testing.T) {
	cluster.Parallel(t)
	// The next agent must serve the guest. A protected one may continue from its copy instead.
	s := startSharer(t, unprotected)
	for point, node := range map[*fault.Point]id.Node{guest.TouchAside: "n2", guest.TouchAnswered: "n2", guest.TouchApplied: "n2", shadow.BeforeBurstResult: "n1"} {
		crashAt(t, s.c, node, point.Name(), func() { s.do("increment") })
		s.do("count 10")
		s.is(api.ProcessAway, point.Name())
	}
}

// TestStoppedWhileTouching: a process that is stopped in the middle of its accesses can move home.
func TestStoppedWhileTouching(t *testing.T) {
	cluster.Parallel(t)
	s := startSharer(t, unprotected)
	for range 6 {
		// A stopped shadow gets the request, or SIGSTOP finds it in a burst.
		moved := make(chan error, 1)
		go func() {
			_, err := s.c.Shell("n1", cluster.User1, stopAndRecall(s.pid))
			if said := fmt.Sprint(err); strings.Contains(said, "already runs on") || strings.Contains(said, "is being moved") { // it has come by itself
				err = nil
			}
			moved <- err
		}()
		for len(moved) == 0 {
			s.do("count 100000")
		}
		if err := <-moved; err != nil {
			t.Fatalf("%v\n%s", err, s.c.Says(s.pid))
		}
		s.is(api.ProcessHome, "the recall")
		s.move("n2")
	}
}

// TestAnchorIsUnmapped: a worker unmaps a semaphore without coming home. The address is then invalid.
func TestAnchorIsUnmapped(t *testing.T) {
	cluster.Parallel(t)
	s := startSharer(t, byDefault)
	s.do("unmap")
	s.do("count 10")
	s.is(api.ProcessAway, "unmap")
	s.do("unmapped")
	s.is(api.ProcessHome, "a futex call on the old address")
	s.do("count 10")
}

// TestForkAfterUnmap: a process that has unmapped all its anchored memory can fork.
func TestForkAfterUnmap(t *testing.T) {
	s := startSharer(t, byDefault)
	s.do("unmap")
	s.do("fork")
	s.is(api.ProcessHome, "fork")
}

// TestRankStartsDuringMove: a process maps the messages of an MPI job while it is copied. It must not
// leave, because the other ranks would read the private memory of its shadow.
func TestRankStartsDuringMove(t *testing.T) {
	cluster.Parallel(t)
	s := startSharer(t, byDefault)
	s.move("home")
	if r := askDuringMove(t, s.c, s.namer, "segment", "--alone"); !strings.Contains(r.Refusals.String(), "MPI") {
		t.Errorf("%+v", r)
	}
}

// TestFamilyCopies: the members of a family read and write each other's private memory on their host.
// Signals do not change that. For a copy that ends early they come home.
func TestFamilyCopies(t *testing.T) {
	cluster.Parallel(t)
	s := startSharer(t, byDefault)
	s.move("home")
	moveToN2(t, s.c, s.pid, together)
	for _, request := range []string{"copy 1", "copy 4096", soak.Size("interrupted 6000", "interrupted 30000")} {
		s.do(request)
		s.is(api.ProcessAway, request)
	}
	s.do("copy 4097")
	s.is(api.ProcessHome, "a partial copy")
}
