// These tests try each main function of mosix once, with real agents. They are the only cluster
// tests of tools/test, so they must be quick, and must pass on a busy machine.
package core_test

import (
	"context"
	"fmt"
	"os"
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

func TestMain(m *testing.M) {
	code := m.Run()
	cluster.RemovePrograms()
	os.Exit(code)
}

// job computes, and prints its PID and a count at each SIGUSR1. It ends with status 7 at the third.
const job = `
$| = 1;
$SIG{USR1} = sub { print "$$ ", ++$count, "\n"; exit 7 if $count == 3 };
print "$$ 0\n";
1 while 1;`

// office is a lab of two small nodes, with a user at n1.
type office struct {
	*cluster.Cluster
	t *testing.T
}

func open(t *testing.T, policy string) office {
	t.Helper()
	t.Parallel()
	feature.NeedPrograms(t, "perl")
	o := office{cluster.StartCore(t, lab.Options{Name: "core", Nodes: 2, CPUs: []float64{0.25}, Policy: policy}), t}
	o.run("cat >job.pl <<'END'%s\nEND", job)
	return o
}

// run runs a line of the shell as the user, and returns its output.
func (o office) run(format string, a ...any) string {
	o.t.Helper()
	ctx, cancel := context.WithTimeout(o.t.Context(), wait.Patience)
	defer cancel()
	line := fmt.Sprintf(format, a...)
	out, err := o.CommandContext(ctx, "n1", cluster.User1, "sh", "-c", line).CombinedOutput()
	if err != nil {
		o.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return strings.TrimSpace(string(out))
}

// awaitFile waits until a file of the user matches the regular expression want, and returns it.
func (o office) awaitFile(name, want string) string {
	o.t.Helper()
	return wait.Match(o.t, want, func() string { return o.run("cat %s 2>/dev/null || :", name) })
}

// process is a running job. It writes to the file out, and its parent to out.status.
type process struct {
	office
	out string
	pid int
}

func (o office) start(out string) process {
	o.t.Helper()
	o.run("(perl job.pl >%s; echo $? >%[1]s.status) </dev/null >/dev/null 2>&1 &", out)
	return o.writerOf(out)
}

// writerOf waits until a job has printed its first line to the file out.
func (o office) writerOf(out string) process {
	o.t.Helper()
	pid, err := strconv.Atoi(strings.Fields(o.awaitFile(out, `^\d+ 0$`))[0])
	if err != nil {
		o.t.Fatal(err)
	}
	return process{o, out, pid}
}

func (p process) isOn(node id.Node) bool {
	row, err := p.Process("n1", p.pid)
	return err == nil && row.Where == node && row.State != api.ProcessMoving
}

func (p process) awaitOn(node id.Node) {
	p.t.Helper()
	if err := wait.Err("the job runs on "+string(node), func() bool { return p.isOn(node) }); err != nil {
		p.t.Fatalf("%v\n%s", err, p.Says(p.pid))
	}
}

// count lets the job count each of the numbers.
func (p process) count(numbers ...int) {
	p.t.Helper()
	for _, n := range numbers {
		p.run("kill -USR1 %d", p.pid)
		p.awaitFile(p.out, fmt.Sprintf(" %d$", n))
	}
}

// expectWhole checks that the job has the output and the status that it has without mosix.
func (p process) expectWhole() {
	p.t.Helper()
	status := p.awaitFile(p.out+".status", `\d`)
	want := fmt.Sprintf("%d 0\n%[1]d 1\n%[1]d 2\n%[1]d 3", p.pid)
	if got := p.run("cat %s", p.out); got != want || status != "7" {
		p.t.Errorf("status %s, and output:\n%s\nwant 7, and:\n%s", status, got, want)
	}
}

func TestMove(t *testing.T) {
	p := open(t, "none").start("out")
	p.count(1)
	p.run("mosixctl migrate %d n2", p.pid)
	p.count(2)
	p.awaitOn("n2")
	p.run("mosixctl migrate %d home", p.pid)
	p.awaitOn("n1")
	p.count(3)
	p.expectWhole()
}

func TestBalancer(t *testing.T) {
	o := open(t, "default")
	jobs := []process{o.start("a"), o.start("b"), o.start("c")}
	wait.Match(t, `n1 +n2 +balancer +moved`, func() string { return o.run("mosixctl moves") })
	for _, p := range jobs {
		p.count(1, 2, 3)
		p.expectWhole()
	}
}

func TestTakeover(t *testing.T) {
	p := open(t, "none").start("out")
	p.run("mosixctl migrate %d n2", p.pid)
	p.count(1)
	p.awaitOn("n2")
	if _, err := p.AgentKill("n2"); err != nil {
		t.Fatal(err)
	}
	if err := p.KillGuests("n2"); err != nil {
		t.Fatal(err)
	}
	p.awaitOn("n1")
	p.count(2, 3)
	p.expectWhole()
}

func TestQueue(t *testing.T) {
	o := open(t, "default")
	o.run("(mosixctl run --queue -j 3 'perl job.pl >{}; echo $? >{}.status; echo {}' ::: a b c; echo status $?) </dev/null >queue 2>errors &")
	a, b, c := o.writerOf("a"), o.writerOf("b"), o.writerOf("c")
	wait.For(t, "a job runs on n2", func() bool { return a.isOn("n2") || b.isOn("n2") || c.isOn("n2") })
	for _, p := range []process{c, b, a} {
		p.count(1, 2, 3)
		p.expectWhole()
	}
	if got := o.awaitFile("queue", "status"); got != "a\nb\nc\nstatus 0" {
		t.Errorf("the queue has printed:\n%s\n%s", got, o.run("cat errors"))
	}
}

func TestCheckpoint(t *testing.T) {
	p := open(t, "none").start("out")
	p.count(1)
	p.run("mosixctl checkpoint --stop %d saved", p.pid)
	p.awaitFile("out.status", `^137$`)
	p.run("rm out.status; (mosixctl restart saved; echo $? >out.status) </dev/null 2>&1 | cat >said 2>&1 &")
	// If its PID is taken, the job keeps it in a namespace, and has another one outside.
	_, pid, _ := strings.Cut(p.awaitFile("said", `as process \d+\D`), "as process ")
	outside := p
	if _, err := fmt.Sscanf(pid, "%d", &outside.pid); err != nil {
		t.Fatal(err)
	}
	outside.count(2, 3)
	p.expectWhole()
}
