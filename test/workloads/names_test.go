package workloads

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"mosix/homeproxy/shadow"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/soak"
	"mosix/test/wait"
)

var (
	namesSeed  = flag.Uint64("names-seed", 0, "seed of TestNames; 0: the time")
	namesSteps = flag.Int("names-steps", 1500, "steps of TestNames")
)

// namer is a process that runs testdata/c/names.c.
type namer struct {
	pid  int
	in   io.WriteCloser
	out  *bufio.Reader
	home bool // it must stay at home
}

// startAnswering starts a program that prints its PID and then answers requests, as names.c does.
func startAnswering(c *cluster.Cluster, program string) (*namer, error) {
	cmd := c.Command("n1", cluster.User1, Program(program))
	in, feed := io.Pipe()
	text, out := io.Pipe()
	cmd.Stdin, cmd.Stdout = in, out
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() { out.CloseWithError(cmd.Wait()) }()
	n := &namer{in: feed, out: bufio.NewReader(text)}
	first, err := n.out.ReadString('\n')
	if _, bad := fmt.Sscanf(first, "pid %d", &n.pid); bad != nil {
		return nil, fmt.Errorf("%q, %v", first, err)
	}
	return n, nil
}

// ask sends a request and returns what the process says before "done".
func (n *namer) ask(request string) (string, error) {
	if _, err := io.WriteString(n.in, request+"\n"); err != nil {
		return "", err
	}
	return n.answer()
}

func (n *namer) answer() (string, error) {
	var said strings.Builder
	for {
		s, err := n.out.ReadString('\n')
		if err != nil || s == "done\n" {
			return said.String(), err
		}
		said.WriteString(s)
	}
}

// anyPath returns a random path below the directory top.
func anyPath(r *rand.Rand, top string) string {
	var p []string
	for range 1 + r.IntN(3) {
		p = append(p, []string{"a", "a", "b", "b", "c", "D", "d", "..", "."}[r.IntN(9)])
	}
	s := strings.Join(p, "/")
	if r.IntN(2) == 0 {
		s = top + "/" + s
	}
	if r.IntN(20) == 0 {
		s += "/"
	}
	return s
}

// request returns a random call about a name.
func (n *namer) request(r *rand.Rand, paths []string) string {
	path := func() string { return paths[r.IntN(len(paths))] }
	if r.IntN(10) == 0 {
		return fmt.Sprintf("wander %d", 1+r.IntN(20))
	}
	if r.IntN(8) > 0 {
		ops := []string{"look", "look", "keep", "readlink", "stat", "lstat", "statx", "open", "exists", "runs"}
		return ops[r.IntN(len(ops))] + " " + path()
	}
	ops := []string{"create", "create", "mkdir", "mkdir", "symlink", "symlink", "write", "remove", "rmdir", "rename", "rename", "link", "chmod", "touch", "truncate", "cd", "map", "poke", "unmap"}
	if !n.home { // to map a file for writing, a process comes home
		ops = ops[:len(ops)-3]
	}
	op := ops[r.IntN(len(ops))]
	other := path()
	if op == "chmod" {
		other = []string{"755", "700", "500", "644", "400"}[r.IntN(5)]
	}
	return op + " " + path() + " " + other
}

// startCaching starts two nodes that have program and use the cache.
func startCaching(t *testing.T, protect, program string, shared ...string) *cluster.Cluster {
	w := Workload{Name: program, Uses: []string{program}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	return cluster.Start(t, lab.Options{Name: program, Nodes: 2, Protect: protect, Bind: append(files, shared...), Configure: func(_ id.Node, c *config.Config) {
		c.Cache = true
		for _, dir := range shared {
			c.Shared = append(c.Shared, onNodes(dir))
		}
	}})
}

func startNamers(t *testing.T, protect string, shared ...string) (*cluster.Cluster, []*namer) {
	c := startCaching(t, protect, "names", shared...)
	return c, startFour(t, c, "names")
}

// startFour starts program four times. The second and the third process move to n2.
func startFour(t *testing.T, c *cluster.Cluster, program string) (ns []*namer) {
	for i := range 4 {
		n, err := startAnswering(c, program)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.in.Close() })
		ns, n.home = append(ns, n), i == 0
		if !n.home && i < 3 {
			moveToN2(t, c, n.pid)
		}
	}
	return ns
}

func moveToN2(t *testing.T, c *cluster.Cluster, pid int, flags ...string) {
	t.Helper()
	if r, err := c.Migrate("n1", cluster.User1, pid, "n2", flags...); err != nil || r.Result != api.ResultMoved {
		t.Fatalf("%v: %s %v %s", err, r.Result, r.Refusals, r.Error)
	}
}

// TestNames lets processes at home and away change names and ask about them, in a random order. Each
// answer must be the one that home gives, also if the host has answered.
func TestNames(t *testing.T) {
	bothWays(t, testNames) // after a crash, a protected guest may continue at home
}

func testNames(t *testing.T, protect string) {
	seed := *namesSeed
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	r := rand.New(rand.NewPCG(seed, 0))
	c, ns := startNamers(t, protect)
	var log []string
	top, err := c.Shell("n1", cluster.User1, "pwd")
	if err != nil {
		t.Fatal(err)
	}
	var paths []string
	for range 20 {
		paths = append(paths, anyPath(r, top))
	}
	for step := range *namesSteps {
		i := r.IntN(len(ns))
		if r.IntN(30) == 0 {
			paths[r.IntN(len(paths))] = anyPath(r, top)
		}
		q := ns[i].request(r, paths)
		log = append(log, fmt.Sprintf("%d: process %d: %s", step, i, q))
		said, err := ns[i].ask(q)
		if err != nil || said != "" {
			t.Fatalf("seed %d: %v, %s%s\n%s", seed, err, said, strings.Join(log[max(0, len(log)-40):], "\n"), c.Says(ns[i].pid))
		}
		if step%500 == 499 { // another one moves
			p := ns[1+r.IntN(len(ns)-1)]
			to := []string{"home", "n2"}[r.IntN(2)]
			if _, err := c.Migrate("n1", cluster.Root, p.pid, to); err != nil {
				t.Fatal(err)
			}
		}
		if step%700 == 699 { // an agent dies
			if err := restart(c, []id.Node{"n1", "n2"}[r.IntN(2)]); err != nil {
				t.Fatal(err)
			}
		}
		if step%100 == 99 { // otherwise no process could change anything in the end
			if _, err := c.Shell("n1", cluster.Root, "chmod -R u+rwx "+top); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestNamesAreKept: a host answers questions itself that were asked before.
func TestNamesAreKept(t *testing.T) {
	cluster.Parallel(t)
	c, ns := startNamers(t, byDefault)
	before := guestOnN2(t, c, ns[1].pid).ForwardedCalls
	const times = 1000
	if said, err := ns[1].ask(fmt.Sprintf("again %d", times)); err != nil || said != "" {
		t.Fatalf("%v, %s", err, said)
	}
	if calls := guestOnN2(t, c, ns[1].pid).ForwardedCalls - before; calls > times/2 {
		t.Errorf("%d calls went home for %d questions", calls, 7*times)
	}
}

// TestPositions lets processes away read a file here and there, while others write to it, agents die and
// the processes move.
func TestPositions(t *testing.T) {
	bothWays(t, testPositions) // after a crash, a protected guest may continue at home
}

func testPositions(t *testing.T, protect string) {
	c, ns := startNamers(t, protect)
	for _, q := range []string{"keep /bin/sh", "wander 300"} {
		for _, n := range ns[1:] {
			if said, err := n.ask(q); err != nil || said != "" {
				t.Fatalf("%s: %v, %s", q, err, said)
			}
		}
	}
	whileDisturbed(t, c, ns[1].pid, soak.Size(4, 8), func(bool) {
		for _, n := range ns[1:] {
			n.must(t, c, "wander 20")
		}
	})
}

// TestCrashAsCallBegins: home's agent dies while it hands a call to the shadow. The call is made once, and
// does not get the result of the call before it.
func TestCrashAsCallBegins(t *testing.T) {
	cluster.Parallel(t)
	c, ns := startNamers(t, byDefault)
	for _, point := range []string{shadow.BeforeCall.Name(), shadow.BeforeWake.Name()} {
		crashAt(t, c, "n1", point, func() { ns[1].must(t, c, "mkdir "+point) })
		if out, err := c.Shell("n1", cluster.User1, fmt.Sprintf("rmdir /proc/%d/cwd/%s", ns[1].pid, point)); err != nil {
			t.Errorf("after a crash at %s: %v: %s", point, err, out)
		}
	}
}

// crashAt runs step. When that reaches a fault point, it kills the agent of node and starts another.
func crashAt(t *testing.T, c *cluster.Cluster, node id.Node, point string, step func()) {
	blockAt(t, c, node, point, step, func() error {
		_, killed := c.AgentKill(node)
		disarmed := c.Disarm(node)
		_, started := c.AgentStart(node)
		return errors.Join(killed, disarmed, started)
	})
}

// blockAt runs step. When that reaches a fault point, the agent of node waits, and blockAt calls
// release. That function must disarm the agent.
func blockAt(t *testing.T, c *cluster.Cluster, node id.Node, point string, step func(), release func() error) {
	if err := c.Arm(node, point+" block"); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() {
		if _, hit := wait.Until(time.Minute, func() bool { return c.Hit(node, point) }); !hit {
			t.Errorf("the agent has not reached %s", point)
		}
		ended <- release()
	}()
	step()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
}

// TestPositionOfStoppedProcess: a stopped process goes home with the position that its host has moved.
func TestPositionOfStoppedProcess(t *testing.T) {
	cluster.Parallel(t)
	c, ns := startNamers(t, byDefault)
	n := ns[1]
	ns[0].must(t, c, "edit data 1")
	for range 2 { // the second open gives the position to the host
		n.must(t, c, "keep data")
		n.must(t, c, "step 10")
	}
	if out, err := c.Shell("n1", cluster.User1, stopAndRecall(n.pid)); err != nil {
		t.Fatalf("%v: %s\n%s", err, out, c.Says(n.pid))
	}
	n.must(t, c, "step 1")
}

// stopAndRecall returns a script that moves a process home while it is stopped.
func stopAndRecall(pid int) string {
	return fmt.Sprintf("p=%d; kill -STOP $p; until grep -q 'State:.T' /proc/$p/status; do sleep 0.01; done; mosixctl migrate $p home; s=$?; kill -CONT $p; exit $s", pid)
}

// must sends a request, and ends the test if the process reports anything.
func (n *namer) must(t *testing.T, c *cluster.Cluster, request string) {
	t.Helper()
	if said, err := n.ask(request); err != nil || said != "" {
		t.Fatalf("%s: %v, %s\n%s", request, err, said, c.Says(n.pid))
	}
}

// whileDisturbed repeats step during so many disturbances: agents die, the link breaks, process pid moves.
func whileDisturbed(t *testing.T, c *cluster.Cluster, pid, times int, step func(kills bool)) {
	for i := range times {
		t.Logf("disturbance %d", i)
		disturbed := make(chan error, 1)
		go func() {
			time.Sleep(100 * time.Millisecond)
			switch i % 4 {
			case 0:
				disturbed <- restart(c, "n2")
			case 1:
				disturbed <- restart(c, "n1")
			case 2:
				disturbed <- errors.Join(c.Link("n1", "n2", true), c.Link("n1", "n2", false))
			default:
				_, err := c.Migrate("n1", cluster.Root, pid, "home")
				_, err2 := c.Migrate("n1", cluster.Root, pid, "n2", "--alone")
				disturbed <- errors.Join(err, err2)
			}
		}()
		for len(disturbed) == 0 {
			step(i%4 < 2)
		}
		if err := <-disturbed; err != nil {
			t.Fatal(err)
		}
	}
}

// TestNamesWithSharedDirectory: a child changes the working directory of its parent (CLONE_FS). The
// parent must not get answers from the old one.
func TestNamesWithSharedDirectory(t *testing.T) {
	_, ns := startNamers(t, byDefault)
	asks := []string{"mkdir one", "mkdir two", "create one/file", "cd one"}
	for range 50 { // until the host knows the answer
		asks = append(asks, "exists file")
	}
	for _, q := range append(asks, "cdby ../two", "exists file", "exists file") {
		if said, err := ns[1].ask(q); err != nil || said != "" {
			t.Fatalf("%s: %v, %s", q, err, said)
		}
	}
}

// TestNamesInOrder lets a process at home change names without a pause, and then tell processes away of
// each change by a file. These must see at least this change at every name, also when agents die and
// the connection breaks.
func TestNamesInOrder(t *testing.T) {
	cluster.Parallel(t)
	c, ns := startNamers(t, byDefault)
	for _, x := range []struct {
		name    string
		disturb func() error
	}{
		{"undisturbed", func() error { return nil }},
		{"home's agent dies", func() error { return restart(c, "n1") }},
		{"the host's agent dies", func() error { return restart(c, "n2") }},
		{"the connection breaks", func() error {
			if err := c.Link("n1", "n2", true); err != nil {
				return err
			}
			time.Sleep(2 * time.Second)
			return c.Link("n1", "n2", false)
		}},
	} {
		t.Run(x.name, func(t *testing.T) { followNames(t, c, ns, x.disturb) })
	}
}

// restart kills an agent and starts the next one.
func restart(c *cluster.Cluster, node id.Node) error {
	if _, err := c.AgentKill(node); err != nil {
		return err
	}
	return startAgent(c, node)
}

// startAgent starts the agent of node, and waits until it answers.
func startAgent(c *cluster.Cluster, node id.Node) error {
	if _, err := c.AgentStart(node); err != nil {
		return err
	}
	return c.WaitAgent(node, 20*time.Second)
}

func followNames(t *testing.T, c *cluster.Cluster, ns []*namer, disturb func() error) {
	const versions = 1000
	dir := fmt.Sprintf("/home/%s/%d", lab.DefaultUser, time.Now().UnixNano())
	if said, err := ns[0].ask("mkdir " + dir); err != nil || said != "" {
		t.Fatalf("%v, %s", err, said)
	}
	for _, n := range ns {
		if said, err := n.ask("cd " + dir); err != nil || said != "" {
			t.Fatalf("%v, %s", err, said)
		}
	}
	for _, n := range ns[1:] {
		n.send(t, fmt.Sprint("follow ", versions))
	}
	disturbed := make(chan error, 1)
	go func() {
		time.Sleep(300 * time.Millisecond)
		disturbed <- disturb()
	}()
	if said, err := ns[0].ask(fmt.Sprintf("publish %d", versions)); err != nil || said != "" {
		t.Errorf("%v, %s", err, said)
	}
	if err := <-disturbed; err != nil {
		t.Error(err)
	}
	for _, n := range ns[1:] {
		said, err := n.answer()
		asked := 0
		if _, bad := fmt.Sscanf(said, "%d questions\n", &asked); err != nil || bad != nil {
			t.Errorf("%v, %s\n%s", err, said, c.Says(n.pid))
		}
		t.Logf("process %d has asked %d questions", n.pid, asked)
	}
}

// guestOnN2 returns what the host n2 reports of a guest.
func guestOnN2(t *testing.T, c *cluster.Cluster, pid int) api.Process {
	t.Helper()
	var ps api.Processes
	if err := c.Mosixctl("n2", cluster.Root, &ps, "ps", "-a"); err != nil {
		t.Fatal(err)
	}
	for _, p := range ps.Processes {
		if int(p.PID) == pid && p.Guest {
			return p
		}
	}
	t.Fatalf("process %d is not on n2\n%s", pid, c.Says(pid))
	return api.Process{}
}
