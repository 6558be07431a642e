package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/test/clitest"
	"mosix/test/wait"
)

// start runs mosixctl in a new process, because mosixctl run replaces itself by the command.
func start(t *testing.T, socket string, args ...string) (c *exec.Cmd, stdout, stderr *bytes.Buffer) {
	t.Helper()
	c = exec.Command("/proc/self/exe", append([]string{"--socket", socket}, args...)...)
	c.Env = append(os.Environ(), clitest.AsMosixctl+"=1")
	stdout, stderr = new(bytes.Buffer), new(bytes.Buffer)
	c.Stdout, c.Stderr = stdout, stderr
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Process.Kill() }) // fails if the test passed: the process has ended
	return c, stdout, stderr
}

func TestRunIsTheCommand(t *testing.T) {
	c, stdout, _ := start(t, "none", "run", "--", "sh", "-c", "echo $$ $1; exit 7", "sh", "--json")
	err := c.Wait()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 7 {
		t.Errorf("ended with %v, want status 7", err)
	}
	if want := fmt.Sprintf("%d --json\n", c.Process.Pid); stdout.String() != want {
		t.Errorf("printed %q, want its own PID and argument: %q", stdout, want)
	}
}

func TestRunHintsAtTheQueue(t *testing.T) {
	for words, hint := range map[string]bool{"{} ::: a b": true, ":::: list": true, "a :: b": false, "/bin/parallel gzip ::: a": false} {
		c, stdout, stderr := start(t, "none", append([]string{"run", "echo"}, strings.Fields(words)...)...)
		if err := c.Wait(); err != nil || stdout.String() != words+"\n" || strings.Contains(stderr.String(), "--queue") != hint {
			t.Errorf("%s: %v, output %q, errors %q", words, err, stdout, stderr)
		}
	}
}

func TestRunEndsByTheCommandsSignal(t *testing.T) {
	c, _, _ := start(t, "none", "run", "--", "sh", "-c", "kill -TERM $$")
	_ = c.Wait() // c.ProcessState has the result
	if ws := c.ProcessState.Sys().(syscall.WaitStatus); !ws.Signaled() || ws.Signal() != syscall.SIGTERM {
		t.Errorf("ended with %v, want SIGTERM", c.ProcessState)
	}
}

func TestRunOfWhatCannotRun(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	text := filepath.Join(dir, "text")
	if err := os.WriteFile(text, []byte("no program\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	garbage := filepath.Join(dir, "garbage")
	if err := os.WriteFile(garbage, []byte{0x7f, 'E', 'L', 'F', 0}, 0o755); err != nil {
		t.Fatal(err)
	}
	socket := clitest.Serve(t, &clitest.Agent{Results: []api.MigrateResult{{Result: api.ResultMoved}}})
	for _, tc := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{"run"}, console.ExitUsage, "at least 1"},
		{[]string{"run", "--", "/nonexistent/program"}, console.ExitNotFound, "no such file"},
		{[]string{"run", "--", "no-such-program-in-path"}, console.ExitNotFound, "not found"},
		{[]string{"run", "--", text}, console.ExitNotExecutable, "permission denied"},
		{[]string{"run", "--", garbage}, console.ExitNotExecutable, "exec format error"},
		{[]string{"run", "--on", "n2", "--", garbage}, console.ExitNotExecutable, "exec format error"},
		{[]string{"run", "--on", "n9", "--", "true"}, console.ExitNotStarted, "no such node"},
		{[]string{"run", "--select", "load <", "--", "true"}, console.ExitNotStarted, "column 7"},
		{[]string{"run", "--select", "load < 1", "--on", "n2", "--", "true"}, console.ExitUsage, "--on and --select cannot be used together"},
		{[]string{"run", "--", "false"}, 1, ""},
		{[]string{"run", "--on", "workstation-7", "--", "true"}, console.ExitNotStarted, "is dead"},
	} {
		c, _, stderr := start(t, socket, tc.args...)
		_ = c.Wait() // c.ProcessState has the result
		if c.ProcessState.ExitCode() != tc.code || !strings.Contains(stderr.String(), tc.says) {
			t.Errorf("%v: %v, %q; want status %d, %q", tc.args, c.ProcessState, stderr, tc.code, tc.says)
		}
	}
}

func TestRunWithoutAgent(t *testing.T) {
	c, _, stderr := start(t, filepath.Join(t.TempDir(), "none"), "run", "--on", "n2", "--", "true")
	_ = c.Wait() // c.ProcessState has the result
	if c.ProcessState.ExitCode() != console.ExitNotStarted || !strings.Contains(stderr.String(), "is mosixd running?") {
		t.Errorf("%v, %q", c.ProcessState, stderr)
	}
}

// The command does not notice run-mover: it has no child that it did not start. The PID in the
// request is that of the command.
func TestRunOnAsksForTheCommandsMove(t *testing.T) {
	ag := &clitest.Agent{Results: []api.MigrateResult{
		{Result: api.ResultRefused, Refusals: image.Refusals{{What: "shared-space", Why: "it starts just now"}}}, {Result: api.ResultMoved},
	}}
	socket := clitest.Serve(t, ag)
	asked := filepath.Join(t.TempDir(), "asked")
	c, stdout, stderr := start(t, socket, "run", "--on", "n2", "--", "sh", "-c",
		`until [ -e "$1" ]; do sleep 0.01; done; children=; read children < /proc/$$/task/$$/children; echo "children:$children"; exit 3`, "sh", asked)
	wait.For(t, "the second request", func() bool { return len(ag.Asked()) >= 2 })
	exe, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", c.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	if self, _ := os.Executable(); exe == self {
		t.Error("the move was asked for before the command was executed")
	}
	if err := os.WriteFile(asked, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	_ = c.Wait() // c.ProcessState has the result
	if c.ProcessState.ExitCode() != 3 || stdout.String() != "children:\n" || stderr.Len() > 0 {
		t.Errorf("%v, printed %q and %q; want status 3, no child, no complaint", c.ProcessState, stdout, stderr)
	}
	for _, r := range ag.Asked() {
		if int(r.PID) != c.Process.Pid || r.To != "n2" || r.AllowPrivileged {
			t.Errorf("asked %+v; want the move of %d to n2", r, c.Process.Pid)
		}
	}
}

// Only a user who has chosen a node is told that a short command ended before its move.
func TestChoosesNode(t *testing.T) {
	for w, want := range map[wish]bool{{}: false, {portable: true}: false, {allowPrivileged: true}: false,
		{on: "n2"}: true, {sel: "load < 1", portable: true}: true, {order: "load"}: true} {
		if w.choosesNode() != want {
			t.Errorf("%+v: want %v", w, want)
		}
	}
}

func TestMoverSaysWhyTheCommandStays(t *testing.T) {
	c := exec.Command("sleep", "60")
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = c.Process.Kill()
		_ = c.Wait() // always an error: it was killed
	}()
	executed := strings.NewReader("")
	for _, tc := range []struct {
		result api.MigrateResult
		err    error
		says   string
		asks   int // maximum number of requests
	}{
		{result: api.MigrateResult{Result: api.ResultMoved}, asks: 1},
		{result: api.MigrateResult{Result: api.ResultFailed, Error: "n2 is full"}, says: "n2 is full", asks: moverFailures},
		{result: api.MigrateResult{Result: api.ResultRefused, Refusals: image.Refusals{{What: "seccomp", Why: "it has a filter"}}}, says: "it has a filter", asks: 1},
		{err: fmt.Errorf("move: %w", control.ErrForbidden), says: "not permitted", asks: 1},
	} {
		ag := &clitest.Agent{Results: []api.MigrateResult{tc.result}, Err: tc.err}
		var stderr bytes.Buffer
		a := &app{&console.App{Socket: clitest.Serve(t, ag), Err: &stderr}}
		if err := a.move(t.Context(), journey{pid: id.HomePID(c.Process.Pid), to: "n2", name: "sleep", allowPrivileged: os.Geteuid() == 0}, executed, 10*moverPause); err != nil {
			t.Errorf("%+v: %v", tc.result, err)
		}
		if tc.says == "" && stderr.Len() > 0 {
			t.Errorf("moved, and said %q", &stderr)
		}
		if tc.says != "" && (!strings.Contains(stderr.String(), tc.says) || !strings.Contains(stderr.String(), "was not moved to n2 and continues here")) {
			t.Errorf("said %q; want %q", &stderr, tc.says)
		}
		if n := len(ag.Asked()); n < 1 || n > tc.asks || ag.Asked()[0].AllowPrivileged != (os.Geteuid() == 0) {
			t.Errorf("%+v: asked %d times, want at most %d, with root's word: %+v", tc.result, n, tc.asks, ag.Asked())
		}
	}
}

// TestMoverAwaitsAnExit: the agent refuses a command that has begun to exit. The mover must not say that it continues.
func TestMoverAwaitsAnExit(t *testing.T) {
	c := exec.Command("sleep", "60")
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	ag := &clitest.Agent{Results: []api.MigrateResult{{Result: api.ResultRefused, Refusals: image.Refusals{{What: "ended"}}}}}
	var stderr bytes.Buffer
	a := &app{&console.App{Socket: clitest.Serve(t, ag), Err: &stderr}}
	done := make(chan error, 1)
	go func() {
		done <- a.move(t.Context(), journey{pid: id.HomePID(c.Process.Pid), to: "n2", name: "sleep", asked: true}, strings.NewReader(""), time.Minute)
	}()
	wait.For(t, "the second request", func() bool { return len(ag.Asked()) >= 2 || len(done) > 0 })
	_ = c.Process.Kill()
	_ = c.Wait() // always an error: it was killed
	if err := <-done; err != nil || !strings.Contains(stderr.String(), "ended here before it could move") {
		t.Errorf("%v; said %q", err, &stderr)
	}
}

func TestMoverAsksNothingForWhatDoesNotRun(t *testing.T) {
	ag := &clitest.Agent{Results: []api.MigrateResult{{Result: api.ResultMoved}}}
	var stderr bytes.Buffer
	a := &app{&console.App{Socket: clitest.Serve(t, ag), Err: &stderr}}
	if err := a.move(t.Context(), journey{pid: id.HomePID(os.Getpid()), to: "n2", name: "x"}, strings.NewReader("x"), moverPatience); err != nil {
		t.Errorf("not executed: %v", err)
	}
	c := exec.Command("true")
	if err := c.Run(); err != nil {
		t.Fatal(err)
	}
	if err := a.move(t.Context(), journey{pid: id.HomePID(c.Process.Pid), to: "n2", name: "x"}, strings.NewReader(""), moverPatience); err != nil {
		t.Errorf("ended: %v", err)
	}
	if len(ag.Asked()) > 0 || stderr.Len() > 0 {
		t.Errorf("asked %+v, said %q", ag.Asked(), &stderr)
	}
}
