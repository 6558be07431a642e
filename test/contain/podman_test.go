package contain

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// withPodman starts a lab in which user1 of n1 has the image job.
func withPodman(t *testing.T, o lab.Options) (c *cluster.Cluster, run func(args string) string) {
	feature.Unless(t, cluster.HasEngines())
	c = up(t, o)
	must(t, c.PreparePodman("n1"))
	shell := func(line string) string {
		t.Helper()
		out, err := c.Shell("n1", cluster.User1, line)
		if err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
		return strings.TrimSpace(out)
	}
	shell(`cp "$(command -v box)" . && tar cf job.tar box && ` + cluster.Podman + "import -q job.tar job")
	return c, func(args string) string { t.Helper(); return shell(cluster.Podman + args) }
}

func TestPodman(t *testing.T) {
	c, run := withPodman(t, lab.Options{})
	container := func(name, flags string) *box {
		b := launch(t, c, "sh", "-c", "exec "+cluster.PodmanRun+"-i --name "+name+flags+" localhost/job /box")
		b.pid, _ = strconv.Atoi(run("inspect -f {{.State.Pid}} " + name))
		return b
	}
	b, unmoved := container("moved", " --user 1000"), container("unmoved", "")
	b.level(unmoved)
	b.tour(unmoved)
	b.like(unmoved, "call 323 0") // the profile forbids userfaultfd
	if p := b.row(); p.Container != "moved" || p.User != "user1" {
		t.Errorf("ps shows container %q of %q", p.Container, p.User)
	}
	if got := run("exec moved /box pid"); !strings.HasSuffix(got, "parent 0") {
		t.Errorf("podman exec printed %q", got)
	}
	if got := run("logs moved"); !strings.Contains(got, "pid 1 tid 1") {
		t.Errorf("podman logs printed %q", got)
	}
	if out, err := c.Shell("n1", cluster.User1, "mosixctl migrate unmoved n2"); err != nil {
		t.Errorf("a move by the container's name: %v\n%s", err, out)
	}
	unmoved.isOn("n2")
	b.isOn("n2")
	run("stop -t 0 moved")
	b.dies("pid", 137)
}

// TestContainersSpread: the balancer moves rootless containers.
func TestContainersSpread(t *testing.T) {
	c, run := withPodman(t, lab.Options{Nodes: 3, CPUs: []float64{0.3}, Policy: "default"})
	for i := range 4 {
		run(fmt.Sprintf("run -d -i --network host --name job%d localhost/job /box 'work 1000000000'", i))
	}
	defer func() {
		if t.Failed() {
			out, _ := c.Shell("n1", cluster.User1, "mosixctl status; mosixctl ps -a; mosixctl moves") // an error is in the output
			t.Log(out)
		}
	}()
	wait.For(t, "containers on all three nodes", func() bool {
		var list api.Processes
		must(t, c.Mosixctl("n1", cluster.User1, &list, "ps", "-a", "--json"))
		nodes := map[id.Node]bool{}
		for _, p := range list.Processes {
			if p.Container != "" {
				nodes[p.Where] = true
			}
		}
		return len(nodes) == 3
	})
	if got := run("ps -q"); len(strings.Fields(got)) != 4 {
		t.Errorf("podman ps printed %q", got)
	}
}
