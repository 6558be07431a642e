package accept

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	_ "mosix/node/ferry" // registers the fault points of a move
	"mosix/node/home"
	"mosix/test/cluster"
	"mosix/test/soak"
	"mosix/test/survive"
	"mosix/test/wait"
	"mosix/test/workloads"
)

// Limits of TestCrashes.
const (
	soon       = time.Second      // for the process to continue at the source, or after the restart of the source's agent
	homing     = 3 * time.Second  // of silence, for which a frozen guest waits on its way home (decision 0039)
	undecided  = 12 * time.Second // the lease of a move, plus the margin
	mostChange = 4                // highest number of changes between copies: a move out, one home, one that was undone, and one more
)

// stage is how far a move had come when something failed.
type stage int

const (
	before    stage = iota // not parked yet
	parked                 // parked, but Commit was not sent
	committed              // Commit was sent, or may have been
)

// stageOf returns the latest stage that the source can have reached when an agent is at the fault
// point.
func stageOf(point string) stage {
	switch _, step, _ := strings.Cut(point, "-"); step {
	case "after-park", "after-probe":
		return parked
	case "after-commit", "after-run", "after-running":
		return committed
	case "after-ready":
		if strings.HasPrefix(point, "target-") {
			return parked // the target has sent Ready, and the source parks the process
		}
	}
	return before
}

// What goes wrong at a fault point.
const (
	crashIt  = "the agent there is killed"
	killPeer = "the other agent is killed"
	cutLink  = "the link is cut"
)

// scenario is one failure at one step of a move.
type scenario struct {
	point string
	how   string
	home  bool // the process moves home, not away from it
	long  bool // the failure lasts until the lease of the move has expired
	kids  int  // processes that share memory with it and move too
}

func (s scenario) String() string {
	dir := "out"
	if s.home {
		dir = "home"
	}
	how := s.how
	if s.long {
		how += " for long"
	}
	if s.kids > 0 {
		dir += fmt.Sprintf(" with %d others", s.kids)
	}
	return fmt.Sprintf("%s, %s: %s", dir, s.point, how)
}

// at returns the node whose agent reaches the fault point, and the other node.
func (s scenario) at() (at, peer id.Node) {
	if strings.HasPrefix(s.point, "source-") != s.home {
		return "n1", "n2"
	}
	return "n2", "n1"
}

// source returns the node that the process leaves.
func (s scenario) source() id.Node {
	if s.home {
		return "n2"
	}
	return "n1"
}

// points returns the names of the fault points on both sides of a move.
func points() []string {
	var names []string
	for _, p := range fault.All() {
		if strings.HasPrefix(p.Name(), "source-") || strings.HasPrefix(p.Name(), "target-") {
			names = append(names, p.Name())
		}
	}
	return names
}

func scenarios(full bool) []scenario {
	if !full {
		few := []scenario{
			{"source-after-freeze", crashIt, false, false, 0}, {"source-after-park", crashIt, false, false, 0}, {"source-after-commit", crashIt, false, false, 0},
			{"target-after-ready", crashIt, false, false, 0}, {"target-after-commit", killPeer, false, false, 0}, {"source-after-freeze", cutLink, false, false, 0},
			{"source-after-freeze", crashIt, true, false, 0},
			{"source-after-park", crashIt, false, false, 2}, {"target-after-commit", crashIt, true, false, 2},
		}
		for _, p := range points() {
			if !slices.ContainsFunc(few, func(s scenario) bool { return s.point == p }) {
				few = append(few, scenario{point: p, how: crashIt})
			}
		}
		return few
	}
	var list []scenario
	for _, home := range []bool{false, true} {
		for _, p := range points() {
			for _, how := range []string{crashIt, killPeer, cutLink} {
				list = append(list, scenario{p, how, home, false, 0})
				if how != crashIt && stageOf(p) != before {
					list = append(list, scenario{p, how, home, true, 0})
				}
				if stageOf(p) != before && (how == crashIt || how == cutLink && strings.HasPrefix(p, "source-")) {
					list = append(list, scenario{p, how, home, how != crashIt, 2})
				}
			}
		}
	}
	return list
}

// TestCrashes kills agents and cuts the link at every step of a move. One copy must remain.
func TestCrashes(t *testing.T) {
	mostlyWaits(t)
	bothSizes(t)
	files := build(t, "page", "ledger")
	// Without copies, only the leases decide which instance runs. TestCopyCrashes tests takeovers.
	// In the small size, a quota keeps the endless loops from slowing other tests.
	c := up(t, lab.Options{Name: "crashes", Nodes: 2, CPUs: soak.Size([]float64{0.4}, nil), Policy: "none", Protect: "off", Bind: files})
	played, unreached := 0, 0
	for i, s := range scenarios(full) {
		subtest(t, s.String(), func(t *testing.T) {
			played++
			gap, where, err := crash(c, s, i)
			if errors.Is(err, errUnreached) {
				unreached++
				t.Log(err)
				return
			}
			must(t, err)
			t.Logf("runs at %s after %.2f s", where, gap.Seconds())
		})
	}
	if played > 0 && unreached == played {
		t.Error("no fault point was reached")
	}
	entries, deaths := soak.Size(400, 6000), soak.Size(3, 14)
	subtest(t, "agents die under calls", func(t *testing.T) {
		must(t, adopted(c, entries, deaths, false))
	})
	subtest(t, "agents die under calls with copies", func(t *testing.T) {
		protected := up(t, lab.Options{Name: "copied", Nodes: 2, Policy: "none", Protect: "on", Bind: files})
		protected.ExpectErrors(survive.FragileGuest)
		must(t, adopted(protected, entries, deaths, true))
	})
	subtest(t, "the first long lease is lost", func(t *testing.T) {
		gap, err := lostGrant(c)
		must(t, err)
		t.Logf("runs at home %.2f s after the link was restored", gap.Seconds())
	})
}

var (
	errUnreached = errors.New("the move did not reach the fault point")
	errNoCopy    = errors.New("no copy of the process runs")
)

// crash plays scenario s with a new process, and repairs the lab afterwards.
func crash(c *cluster.Cluster, s scenario, number int) (gap time.Duration, where string, err error) {
	at, peer := s.at()
	page, ended, err := startPage(c, fmt.Sprint(number), s.kids)
	if err != nil {
		return 0, "", err
	}
	defer page.Stop()
	defer func() { err = errors.Join(err, mend(c), finish(page, ended)) }()

	target := "n2"
	if s.home {
		if r, err := c.Migrate("n1", cluster.User1, page.PID(), "n2"); err != nil || r.Result != api.ResultMoved {
			return 0, "", fmt.Errorf("the first move, away from home: %v %s %v", err, r.Error, r.Refusals)
		}
		time.Sleep(100 * time.Millisecond)
		target = api.ToHome
	}
	action := s.point + " block"
	if s.how == crashIt {
		action = s.point + " crash once"
	}
	if err := c.Arm(at, action); err != nil {
		return 0, "", err
	}
	moved := make(chan struct{})
	go func() {
		defer close(moved)
		_, _ = c.Migrate("n1", cluster.User1, page.PID(), target) // the page shows the result
	}()
	defer func() { <-moved }()
	over := false
	if _, ok := wait.Until(20*time.Second, func() bool {
		select {
		case <-moved:
			over = true
		default:
		}
		return over || c.Hit(at, s.point)
	}); !ok || !c.Hit(at, s.point) {
		return 0, "", errors.Join(errUnreached, c.Arm(at))
	}
	switch s.how {
	case killPeer:
		_, err = c.AgentKill(peer)
	case cutLink:
		err = c.Link("n1", "n2", true)
	}
	if err = errors.Join(err, c.Disarm(at)); err != nil {
		return 0, "", err
	}
	began := time.Now()

	limit := undecided
	dead := at
	if s.how == killPeer {
		dead = peer
	}
	sourceDied := s.how != cutLink && dead == s.source()
	switch stage := stageOf(s.point); {
	case stage == before && s.home && s.how == cutLink:
		limit = homing + soon
	case stage == before, stage == parked && s.how != cutLink && !sourceDied:
		limit = soon
	case stage == parked && sourceDied, s.home && s.point == "target-after-commit" && s.how == crashIt:
		// A parked process needs its agent to continue: the source's before Commit, or home's after
		// the Commit of a move home.
		time.Sleep(300 * time.Millisecond)
		if _, ok := wait.Until(time.Minute, func() bool {
			a, err := c.Agent(dead)
			return err == nil && !a.Running
		}); !ok {
			return 0, "", fmt.Errorf("the agent of %s has not ended", dead)
		}
		if _, err := c.AgentStart(dead); err != nil {
			return 0, "", err
		}
		began, limit = time.Now(), soon
	}
	since := began.Add(20 * time.Millisecond) // output from before may still arrive
	gap, ok := wait.Until(limit+8*time.Second, func() bool { return page.RunsSince(since) })
	if !ok && s.home && s.how == killPeer && stageOf(s.point) == committed {
		// If home's agent died while it released the process, only the next agent can do that.
		if _, err := c.AgentStart(dead); err != nil {
			return gap, "", err
		}
		began, limit = time.Now(), soon
		since = began.Add(20 * time.Millisecond)
		gap, ok = wait.Until(limit+8*time.Second, func() bool { return page.RunsSince(since) })
	}
	if !ok {
		return gap, "", fmt.Errorf("no copy of the process runs %.0f s later", gap.Seconds())
	}
	if err := within("the continuation of the process", gap, limit); err != nil {
		return gap, "", err
	}
	if where, err = onlyOne(page); err != nil {
		return gap, "", err
	}
	if s.long {
		time.Sleep(time.Until(began.Add(undecided)))
	}
	// If home's agent is dead when the lease expires, home decides only after its restart.
	if s.long && !(s.how == killPeer && peer == "n1") {
		where, err = onlyOne(page)
		if errors.Is(err, errNoCopy) && s.mayCutGrant() && awaitsLongLease(c, page.PID()) {
			where, err = "home, once the link is back,", nil
		}
		if err != nil {
			return gap, "", fmt.Errorf("after the lease had expired: %w\n%s", err, c.Says(page.PID()))
		}
	}
	if err := mend(c); err != nil {
		return gap, where, err
	}
	_, err = onlyOne(page)
	return gap, where, err
}

// mayCutGrant reports whether the link can break just as home grants the first long lease. The
// process then waits for the link (decision 0013), as lostGrant shows on purpose.
func (s scenario) mayCutGrant() bool {
	return s.how == cutLink && !s.home && stageOf(s.point) == committed
}

// awaitsLongLease reports whether home waits for a silent host for longer than the lease of a move.
func awaitsLongLease(c *cluster.Cluster, pid int) bool {
	p, err := c.Process("n1", pid)
	return err == nil && time.Until(time.UnixMilli(p.ReturnsUntilUnixMS)) > undecided
}

// startPage starts a process on n1 whose running copies can be observed. The channel gets its exit
// status.
func startPage(c *cluster.Cluster, name string, kids int) (*workloads.Page, <-chan int, error) {
	page, err := workloads.StartPage(workloads.Node{Cluster: c, Name: "n1"}, fmt.Sprintf("page-%d-%s", os.Getpid(), name), kids)
	if err != nil {
		return nil, nil, err
	}
	ended := make(chan int, 1)
	go func() {
		status, _ := page.Wait()
		ended <- status
	}()
	return page, ended, nil
}

// lostGrant cuts the link while home sends the first long lease to the host. The guest ends with
// its short lease. Home does not know that, and must wait until it can ask the host.
func lostGrant(c *cluster.Cluster) (gap time.Duration, err error) {
	page, ended, err := startPage(c, "lost", 0)
	if err != nil {
		return 0, err
	}
	defer page.Stop()
	defer func() { err = errors.Join(err, mend(c), finish(page, ended)) }()
	point := home.BeforeGrant.Name()
	if err := c.Arm("n1", point+" block"); err != nil {
		return 0, err
	}
	if r, err := c.Migrate("n1", cluster.User1, page.PID(), "n2"); err != nil || r.Result != api.ResultMoved {
		return 0, fmt.Errorf("the move: %v %s %v", err, r.Error, r.Refusals)
	}
	if _, ok := wait.Until(5*time.Second, func() bool { return c.Hit("n1", point) }); !ok {
		return 0, errors.New("home did not grant a long lease")
	}
	if err := errors.Join(c.Link("n1", "n2", true), c.Disarm("n1")); err != nil {
		return 0, err
	}
	if where, err := onlyOne(page); err != nil || where == "home" {
		return 0, fmt.Errorf("during the short lease, the process runs at %q instead of the host: %v", where, err)
	}
	time.Sleep(undecided)
	since := time.Now().Add(20 * time.Millisecond)
	time.Sleep(time.Second)
	if n := page.All[0].Running(since); len(n) != 0 {
		return 0, fmt.Errorf("copies %v run, although home cannot know that the guest has ended", n)
	}
	if err := c.Link("n1", "n2", false); err != nil {
		return 0, err
	}
	since = time.Now()
	gap, ok := wait.Until(10*time.Second, func() bool { return page.RunsSince(since) })
	if !ok {
		return gap, errors.New("no copy of the process runs 10 s after the link was restored")
	}
	if where, err := onlyOne(page); err != nil || where != "home" {
		return gap, fmt.Errorf("after the link was restored, the process runs at %q instead of home: %v", where, err)
	}
	return gap, nil
}

// onlyOne watches the page for at least a second. Each process must have exactly one running copy,
// all on the same node, and copies must not have run in turns.
func onlyOne(page *workloads.Page) (where string, err error) {
	places := make([]string, len(page.All))
	errs := make([]error, len(page.All))
	var wg sync.WaitGroup
	for i, w := range page.All {
		wg.Go(func() { places[i], errs[i] = onlyOneOf(w) })
	}
	wg.Wait()
	for i, p := range places {
		if p != places[0] {
			errs = append(errs, fmt.Errorf("member %d of the family runs at %s, the first at %s", i, p, places[0]))
		}
	}
	return places[0], errors.Join(errs...)
}

func onlyOneOf(page *workloads.Watched) (string, error) {
	since := time.Now().Add(20 * time.Millisecond)
	var running []int
	if _, ok := wait.Until(15*time.Second, func() bool {
		time.Sleep(500 * time.Millisecond)
		running = page.Running(since)
		return len(running) > 0
	}); !ok {
		return "", errNoCopy
	}
	if n := page.Alternations(); n > mostChange {
		return "", fmt.Errorf("output changed between copies %d times, so two ran at once:\n%s", n, page.Turns())
	}
	// A move that is still going on may explain two copies in one half second, but not in four.
	for range 4 {
		since = time.Now().Add(20 * time.Millisecond)
		time.Sleep(500 * time.Millisecond)
		if running = page.Running(since); len(running) == 1 {
			break
		}
	}
	if n := page.Alternations(); len(running) != 1 || n > mostChange {
		return "", fmt.Errorf("%d copies run (%v), and output changed between copies %d times:\n%s", len(running), running, n, page.Turns())
	}
	if running[0] == page.Home {
		return "home", nil
	}
	return "the other node", nil
}

// mend repairs the lab: both agents run, the link works, and no fault point is armed.
func mend(c *cluster.Cluster) error {
	err := c.Link("n1", "n2", false)
	for _, n := range []id.Node{"n1", "n2"} {
		err = errors.Join(err, c.Arm(n))
		if a, aerr := c.Agent(n); aerr != nil {
			err = errors.Join(err, aerr)
		} else if !a.Running {
			_, serr := c.AgentStart(n)
			err = errors.Join(err, serr)
		}
	}
	return errors.Join(err, c.WaitReady(time.Minute, nil))
}

// finish sends SIGTERM to the process by its PID at home. It must end by its own handler, wherever
// it runs.
func finish(page *workloads.Page, ended <-chan int) error {
	if err := page.Signal(15); err != nil {
		return fmt.Errorf("end the page: %w", err)
	}
	select {
	case status := <-ended:
		if want := fmt.Sprintf("%d counted on\n", page.PID()); status != 7 || page.Said() != want {
			return fmt.Errorf("after SIGTERM it ended with status %d and output %q; want 7 and %q", status, page.Said(), want)
		}
		return nil
	case <-time.After(15 * time.Second):
		_ = page.Signal(9)
		return errors.New("SIGTERM at home did not end it within 15 s")
	}
}
