package usage

import (
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/balancer/load"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

var (
	nodeCPUs  = flag.Float64("node-cpus", 0.4, "processors of each node in BenchmarkPool and BenchmarkBuild")
	poolWork  = flag.Float64("pool-work", 64, "seconds of CPU time in each pool of BenchmarkPool")
	skipAlone = flag.Bool("skip-alone", false, "BenchmarkBuild does not build on one node, and does not compare the objects")
	project   = flag.String("source", "", "directory that BenchmarkBuild builds with make; every user must be able to read it, and it must not be in /tmp or /home")
)

// runScript runs a shell command on n1, and returns its output and how many seconds it took.
func runScript(t testing.TB, c *cluster.Cluster, as lab.As, format string, args ...any) (string, float64) {
	t.Helper()
	began := time.Now()
	out, err := c.Command("n1", as, "sh", "-ec", fmt.Sprintf(format, args...)).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", format, err, out)
	}
	return strings.TrimSpace(string(out)), time.Since(began).Seconds()
}

// startFour returns four equal nodes that balance.
func startFour(t testing.TB, cpus float64) *cluster.Cluster {
	pool, _ := filepath.Abs("testdata/pool.py")
	c := cluster.Start(t, lab.Options{Name: "parallel", Nodes: 4, CPUs: []float64{cpus}, Policy: "default", Bind: []string{pool}})
	if _, ok := wait.Until(time.Minute, func() bool {
		var st api.Status
		return c.Mosixctl("n1", cluster.Root, &st, "status") == nil && !slices.ContainsFunc(st.Nodes, func(n api.Node) bool { return n.CPUs == 0 })
	}); !ok {
		t.Fatal("n1 does not learn all loads")
	}
	return c
}

const runPool = `/usr/bin/python3 "${PATH%%%%:*}/pool.py" %s %.0f %g`

// departures returns how many processes have left n1, by their target.
func departures(t testing.TB, c *cluster.Cluster) map[id.Node]int {
	var ms api.Moves
	if err := c.Mosixctl("n1", cluster.Root, &ms, "moves"); err != nil {
		t.Fatal(err)
	}
	to := map[id.Node]int{}
	for _, m := range ms.Moves {
		if m.Result == api.ResultMoved && m.From == "n1" {
			to[m.To]++
		}
	}
	return to
}

// TestPoolSpreads: the workers of a pool leave by themselves, although they share semaphores.
func TestPoolSpreads(t *testing.T) {
	cluster.Parallel(t)
	if _, err := exec.LookPath("/usr/bin/python3"); err != nil {
		feature.Unless(t, err)
	}
	c := startFour(t, 0.1)
	runScript(t, c, cluster.User1, runPool, "executor", 48.0, 0.1)
	if to := departures(t, c); len(to) < 2 {
		t.Errorf("workers have moved to %v", to)
	}
}

// startLoop starts a process that computes on a node, below the command prefix, and returns its PID.
func startLoop(t testing.TB, c *cluster.Cluster, node id.Node, prefix string) int {
	out, err := c.Shell(node, cluster.User1, `(`+prefix+` sh -c 'echo $$; exec >&- 2>&-; while :; do :; done' &) | cat`)
	pid, bad := strconv.Atoi(strings.TrimSpace(out))
	if err != nil || bad != nil {
		t.Fatal(out, err)
	}
	return pid
}

// TestPriorities: a guest has the priorities that it has at home.
func TestPriorities(t *testing.T) {
	cluster.Parallel(t)
	// The commands that look at the guest load its host, so a balancer would rightly send it home.
	c := cluster.Start(t, lab.Options{Name: "priorities", Nodes: 2, CPUs: []float64{0.1}, Policy: "none"})
	pid := startLoop(t, c, "n1", "nice -n 7 chrt -b 0 ionice -c 3")
	runScript(t, c, cluster.User1, "mosixctl migrate %d n2", pid)
	for _, nice := range []int{7, 12} {
		runScript(t, c, cluster.Root, "renice %d %d", nice, pid)
		got, want := "", fmt.Sprint(nice, " B idle")
		if _, ok := wait.Until(30*time.Second, func() bool {
			got, _ = c.Shell("n2", cluster.Root, `p=$(pgrep -x mosix-guest); echo $(cut -d' ' -f19 /proc/$p/stat; ps -o cls= $p; ionice -p $p)`)
			return strings.TrimSpace(got) == want
		}); !ok {
			t.Fatalf("the guest has %q, want %q", got, want)
		}
	}
}

// TestStarvingGuest: a guest leaves a host whose own work needs the processor.
func TestStarvingGuest(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "starving", Nodes: 2, CPUs: []float64{0.1}, Policy: "default"})
	runScript(t, c, cluster.Root, "mosixctl stay") // or the balancer may move the loop before the command does
	pid := startLoop(t, c, "n1", "nice -n 12")
	runScript(t, c, cluster.User1, "mosixctl migrate %d n2", pid)
	runScript(t, c, cluster.Root, "mosixctl block") // so the loop of n2 stays there
	startLoop(t, c, "n2", "")
	if _, ok := wait.Until(time.Minute, func() bool { p, _ := c.Process("n1", pid); return p.State == api.ProcessHome }); !ok {
		t.Errorf("the guest starves on n2\n%s", c.Says(pid))
	}
}

// TestReturnEndsReservation: when guests have come back to their home and ended, home is idle again. So a
// new command starts there.
func TestReturnEndsReservation(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "returned", Nodes: 2, CPUs: []float64{0.1}, Policy: "default"})
	runScript(t, c, cluster.Root, "mosixctl stay")
	loops := ""
	for range 6 {
		loops += fmt.Sprint(" ", startLoop(t, c, "n1", ""))
	}
	runScript(t, c, cluster.User1, "mosixctl migrate%s n2", loops)
	if _, ok := wait.Until(patience, func() bool {
		out, _ := runScript(t, c, cluster.User1, "mosixctl moves")
		return regexp.MustCompile(`n2 +n1 +balancer +moved`).MatchString(out)
	}); !ok {
		t.Fatal("no guest returns to its idle home")
	}
	runScript(t, c, cluster.Root, "kill%s; mosixctl nostay", loops)
	if _, ok := wait.Until(load.Hold/2, func() bool {
		before := departures(t, c)["n2"]
		runScript(t, c, cluster.User1, "sleep 3; mosixctl run -- sleep 2")
		return departures(t, c)["n2"] == before
	}); !ok {
		out, _ := runScript(t, c, cluster.User1, "mosixctl status; mosixctl moves")
		t.Errorf("new commands leave an idle home\n%s", out)
	}
}

// TestWritesOfComputingGuest: what a guest writes to a file arrives, although it makes no further call.
func TestWritesOfComputingGuest(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "gathered", Nodes: 2})
	runScript(t, c, cluster.User1, `perl -e 'select undef, undef, undef, 0.01 until -e "go"; syswrite STDOUT, "$_\n" for 1..1000; 1 while 1' >out 2>&- &
		until mosixctl migrate $! n2; do sleep 0.1; done; touch go`)
	if _, ok := wait.Until(patience, func() bool { _, err := c.Shell("n1", cluster.User1, "seq 1000 | cmp - out"); return err == nil }); !ok {
		t.Error("the file lacks lines")
	}
}

// BenchmarkPool reports how many times faster a pool is on four nodes than on one. The single node does a
// quarter of the tasks, and its time without the start of the pool counts four times.
func BenchmarkPool(b *testing.B) {
	for _, kind := range []string{"pool", "executor", "joblib", "queue"} {
		for _, seconds := range []float64{0.01, 0.1, 1} {
			b.Run(fmt.Sprintf("%s/%gs", kind, seconds), func(b *testing.B) {
				c, tasks := startFour(b, *nodeCPUs), *poolWork/seconds
				_, four := runScript(b, c, cluster.User1, runPool, kind, tasks, seconds)
				runScript(b, c, cluster.Root, "mosixctl stay")
				_, start := runScript(b, c, cluster.User1, runPool, kind, 8.0, 0.0)
				_, one := runScript(b, c, cluster.User1, runPool, kind, tasks/4, seconds)
				b.ReportMetric((start+4*(one-start))/four, "speed-up")
				b.Logf("%.1f s; moves: %v", four, departures(b, c))
			})
		}
	}
}

// BenchmarkFair reports how much longer busy programs take, one for each processor, beside three guests.
func BenchmarkFair(b *testing.B) {
	c := cluster.Start(b, lab.Options{Name: "fair", Nodes: 2})
	guests := ""
	for range 3 {
		guests += fmt.Sprint(" ", startLoop(b, c, "n2", ""))
	}
	took := map[string]float64{}
	for _, command := range strings.Fields("migrate STOP CONT STOP CONT STOP CONT") {
		line := "kill -" + command + guests + "; sleep 1"
		if command == "migrate" {
			line = "mosixctl migrate" + guests + " n1"
		}
		if out, err := c.Shell("n2", cluster.User1, line); err != nil {
			b.Fatal(out, err)
		}
		_, seconds := runScript(b, c, cluster.User1, "for i in $(seq %d); do perl -e 'until ((times)[0] > 5) { for (1..1e5) {} }' & done; wait", runtime.NumCPU())
		took[command] += seconds
	}
	b.ReportMetric(100*(took["CONT"]/took["STOP"]-1), "%-slower")
}

// BenchmarkBuild runs make -j8 in a copy of -source: with mosix, with distcc, and on one node. The objects
// must be equal.
func BenchmarkBuild(b *testing.B) {
	if *project == "" {
		b.Skip("name a directory with -source")
	}
	c := startFour(b, *nodeCPUs)
	hosts := "localhost/2"
	for _, n := range c.Nodes()[1:] {
		if out, err := c.Shell(n.Name, cluster.User1, "distccd --daemon --enable-tcp-insecure --jobs 2 --allow "+c.Nodes()[0].Address); err != nil {
			b.Fatal(out, err)
		}
		hosts += " " + n.Address + "/2"
	}
	build := func(kind, wrapper string) (sum string) {
		runScript(b, c, cluster.User1, "rm -rf build; cp -r --preserve=timestamps '%s' build", *project)
		_, seconds := runScript(b, c, cluster.User1, "DISTCC_FALLBACK=0 DISTCC_HOSTS='%s' make -C build -j8 CC='%sgcc' CXX='%[2]sg++'", hosts, wrapper)
		b.ReportMetric(seconds, "s-"+kind)
		sum, _ = runScript(b, c, cluster.User1, "find build -name '*.o' | sort | xargs cat | cksum")
		return sum
	}
	moved := build("mosix", "")
	b.Log("moves:", departures(b, c))
	for _, n := range c.Nodes() { // the compilers of distccd must not move either
		if out, err := c.Shell(n.Name, cluster.Root, "mosixctl stay"); err != nil {
			b.Fatal(out, err)
		}
	}
	build("distcc", "distcc ") // its objects have other debug information
	if !*skipAlone && build("alone", "") != moved {
		b.Error("with mosix the objects differ")
	}
}
