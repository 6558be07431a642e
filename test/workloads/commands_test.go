package workloads

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// spin is a command that computes until it is killed.
const spin = "sh -c 'while :; do :; done'"

// TestRunOn checks that run --on moves the command to the node, whatever the letter case of the
// name. A refusal must be reported once, also in the events. If the command ends before it could
// move, run must say so.
func TestRunOn(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "run-on", Nodes: 2})
	// run starts a command in the background. It returns its PID, and the file with the error
	// output of mosixctl run.
	run := func(options, command string) (pid, file string) {
		t.Helper()
		out, err := c.Shell("n1", cluster.User1, fmt.Sprintf(`f=$(mktemp); mosixctl run %s -- %s > /dev/null 2> $f & echo $! $f`, options, command))
		f := strings.Fields(out)
		if err != nil || len(f) != 2 {
			t.Fatalf("run %s -- %s: %v: %s", options, command, err, out)
		}
		return f[0], f[1]
	}
	says := func(file, want string) {
		t.Helper()
		var said string
		if _, ok := wait.Until(30*time.Second, func() bool {
			said, _ = c.Shell("n1", cluster.User1, "cat "+file)
			return strings.Contains(said, want)
		}); !ok {
			t.Errorf("said %q, want %q", said, want)
		}
	}
	pid, quiet := run("--on N2.local", spin)
	if _, ok := wait.Until(30*time.Second, func() bool {
		p, err := c.Process("n1", number(pid))
		return err == nil && p.Where == "n2"
	}); !ok {
		said, _ := c.Shell("n1", cluster.User1, "cat "+quiet)
		t.Errorf("--on N2.local did not move it: %q", said)
	}
	_, ended := run("--on n2", "true")
	says(ended, "ended here before it could move to n2")
	_, silent := run("", "true")
	if out, err := c.Shell("n2", cluster.Root, "mosixctl block"); err != nil {
		t.Fatal(out, err)
	}
	pid, refused := run("--on n2", "sleep 60")
	says(refused, "was not moved to n2 and continues here")
	says(refused, "it is blocked")
	var es api.Events
	if err := c.Mosixctl("n1", cluster.Root, &es, "events"); err != nil {
		t.Fatal(err)
	}
	refusals := 0
	for _, e := range es.Events {
		if fmt.Sprint(e.PID) == pid && strings.Contains(e.Text, "did not go") {
			refusals++
		}
	}
	if refusals > 1 {
		t.Errorf("the events show %d refusals of one command", refusals)
	}
	if said, err := c.Shell("n1", cluster.User1, "cat "+quiet+" "+silent); err != nil || said != "" {
		t.Errorf("mosixctl run must print nothing if the command moved or had no --on, but it printed %q (%v)", said, err)
	}
	out, err := c.Shell("n1", cluster.User1, "mosixctl run --on n7 -- true 2>&1; echo status $?")
	if err != nil || !regexp.MustCompile(`(?s)no such node.*status 125`).MatchString(out) {
		t.Errorf("an unknown node: %v, %q", err, out)
	}
}

// TestLabExecOptions checks that lab exec also accepts options between the node and the command.
func TestLabExecOptions(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "options", Nodes: 1, NoAgents: true})
	bin, err := cluster.Programs()
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		args   string
		want   string
		status int
	}{
		{"n1 --lab LAB --root id -u", "0\n", 0}, {"--lab LAB n1 -- id -un", "user1\n", 0}, {"n1 --lab LAB --user user2 -- id -un", "user2\n", 0},
		{"n1 --lab LAB echo --root", "--root\n", 0}, {"n1 --lab LAB -- sh -c false", "", 1}, {"n1 --lab LAB --nonsense id", "", 2},
		{"n1 --lab none-of-that-name id", "", 125},
	} {
		cmd := exec.Command(filepath.Join(bin, "mosixctl"), append([]string{"lab", "exec"}, strings.Fields(strings.ReplaceAll(tc.args, "LAB", c.Name()))...)...)
		out, err := cmd.Output()
		if string(out) != tc.want || cmd.ProcessState.ExitCode() != tc.status {
			t.Errorf("lab exec %s: %q, %v; want %q and status %d", tc.args, out, err, tc.want, tc.status)
		}
	}
}

func number(s string) int {
	n, _ := strconv.Atoi(s)
	return n
}

// TestCommandsTellTheTruth checks explain, status and ps: what holds a process, what the owner of a
// node has set, how much memory a guest has. An interrupted migrate must say where the process is.
func TestCommandsTellTheTruth(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "truth", Nodes: 2, Policy: "default", Configure: func(_ id.Node, conf *config.Config) {
		conf.Rules = "/tmp/rules.toml" // path inside the node
	}})
	must := func(node id.Node, as lab.As, line string) string {
		t.Helper()
		out, err := c.Shell(node, as, line)
		if err != nil {
			t.Fatalf("%s: %s: %v: %s", node, line, err, out)
		}
		return out
	}
	says := func(node id.Node, line string, want ...string) {
		t.Helper()
		var out string
		if _, ok := wait.Until(30*time.Second, func() bool {
			out, _ = c.Shell(node, cluster.User1, line)
			return !slices.ContainsFunc(want, func(w string) bool { return !strings.Contains(out, w) })
		}); !ok {
			t.Errorf("%s: %s says\n%s\nwant %q", node, line, out, want)
		}
	}
	must("n1", cluster.Root, `printf '[[rule]]\ncommand = "keeper"\nmove = "never"\n' > /tmp/rules.toml; mosixctl stay; mosixctl nostay`)

	// 200 MiB of memory, written once.
	pid := must("n1", cluster.User1, `cat > /tmp/big.py <<'E'
import sys
b = bytearray(b"x" * (200 << 20))
while True: pass
E
python3 /tmp/big.py > /dev/null 2>&1 & echo $!`)
	says("n1", "mosixctl ps -a", pid)
	must("n1", cluster.User1, "mosixctl lock "+pid)
	says("n1", "mosixctl explain "+pid, "command    yes", "balancer   no", "mosixctl unlock "+pid)
	must("n1", cluster.User1, "until mosixctl migrate "+pid+" n2; do sleep 0.2; done")
	if _, ok := wait.Until(30*time.Second, func() bool {
		p, err := c.Process("n1", number(pid))
		return err == nil && p.Where == "n2" && p.RSSBytes > 200<<20 && p.Pinned
	}); !ok {
		p, err := c.Process("n1", number(pid))
		t.Errorf("a guest of 200 MiB is shown as %+v, %v", p, err)
	}
	kept := must("n1", cluster.User1, "cp $(command -v sleep) /tmp/keeper; /tmp/keeper 600 > /dev/null 2>&1 & echo $!")
	says("n1", "mosixctl explain "+kept, `the rule for "keeper" keeps it here`)

	must("n2", cluster.Root, "mosixctl block; mosixctl stay; mosixctl owner here")
	says("n1", "mosixctl status", "alive,blocked,owner,stays")
	says("n1", "mosixctl status --json", `"blocked":true`, `"owner_present":true`, `"stay":true`)

	must("n1", cluster.User1, "mosixctl migrate "+pid+" home > /dev/null 2>&1 || :") // the owner may have sent it home
	if _, ok := wait.Until(30*time.Second, func() bool {
		p, err := c.Process("n1", number(pid))
		return err == nil && p.State == api.ProcessHome
	}); !ok {
		t.Error("the process does not come home")
	}
	must("n2", cluster.Root, "mosixctl owner gone; mosixctl unblock")
	for i, told := 0, 0; told < 2; i++ {
		if i == 9 {
			t.Fatalf("after %d interrupted commands, %d have said where the process is", i, told)
		}
		out := must("n1", cluster.User1, fmt.Sprintf("mosixctl migrate %s n2 2>&1 & p=$!; sleep 0.%d; kill -TERM $p 2> /dev/null; wait $p; echo status $?", pid, i+1))
		p, err := c.Process("n1", number(pid))
		switch {
		case err == nil && p.Where == "n1" && out == "status 143": // it was interrupted before it had asked for the move
		case err != nil || !strings.Contains(out, "on "+string(p.Where)) && !strings.Contains(out, "to "+string(p.Where)):
			t.Errorf("after the interruption the process is on %s (%v), but the command printed %q", p.Where, err, out)
			told++
		default:
			told++
		}
		must("n1", cluster.User1, "mosixctl migrate "+pid+" home > /dev/null 2>&1 || :")
	}
	says("n1", "mosixctl moves", "the command that asked for the move was interrupted")
}
