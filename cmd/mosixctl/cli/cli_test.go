package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/image"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/test/clitest"
)

func TestMain(m *testing.M) {
	if os.Getenv(clitest.AsMosixctl) != "" {
		os.Exit(Main(os.Args[1:]))
	}
	os.Exit(m.Run())
}

// mosixctl runs a command line in this process.
func mosixctl(socket string, width int, args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	a := &app{&console.App{In: strings.NewReader(""), Out: &out, Err: &errs, Width: width}}
	code = a.Run(a.root(), append([]string{"--socket", socket}, args...))
	return code, out.String(), errs.String()
}

func TestWhatPeopleAndProgramsSee(t *testing.T) {
	moved := api.MigrateResult{PID: 4711, Home: "n1", From: "n1", To: "n2", Result: api.ResultMoved, Strategy: api.Precopy, FreezeMS: 5.52, TotalMS: 210.4, Bytes: 812 << 20, Rounds: 3}
	refused := api.MigrateResult{PID: 88, Home: "n1", From: "n1", To: "n1", Result: api.ResultRefused, Refusals: image.Refusals{
		{What: "seccomp", Why: "it has its own system call filter, which cannot travel", Evidence: "Seccomp: 2 in /proc/88/status"},
		{What: "traced", Why: "a debugger is attached to it; detach it first", Evidence: "TracerPid: 90"},
	}}
	failed := api.MigrateResult{PID: 88, Home: "n1", From: "n1", To: "n1", Result: api.ResultFailed, Error: "n2 went away during precopy; it runs on at n1"}
	for _, tc := range []struct {
		name   string
		result api.MigrateResult
		args   []string
		width  int
		code   int
	}{
		{name: "status", args: []string{"status"}},
		{name: "status-json", args: []string{"status", "--json"}, width: 80},
		{name: "ps", args: []string{"ps"}},
		{name: "ps-all", args: []string{"ps", "-a"}},
		{name: "ps-narrow", args: []string{"ps"}, width: 72},
		{name: "ps-80", args: []string{"ps"}, width: 80},
		{name: "ps-all-80", args: []string{"ps", "-a"}, width: 80},
		{name: "ps-wide", args: []string{"ps", "--wide"}, width: 80},
		{name: "ps-json", args: []string{"ps", "--json", "--all"}, width: 80},
		{name: "doctor", args: []string{"doctor"}, width: 80, code: console.ExitFailed},
		{name: "moves", args: []string{"moves"}},
		{name: "owner", args: []string{"owner"}},
		{name: "owner-json", args: []string{"owner", "--json"}, width: 80},
		{name: "block", args: []string{"block"}},
		{name: "expel", args: []string{"expel"}, code: console.ExitFailed},
		{name: "evacuate", args: []string{"evacuate"}, code: console.ExitFailed},
		{name: "setspeed-bad", args: []string{"setspeed", "fast"}, code: console.ExitUsage},
		{name: "owner-bad", args: []string{"owner", "maybe"}, code: console.ExitUsage},
		{name: "events", args: []string{"events"}},
		{name: "events-json", args: []string{"events", "--json"}, width: 80},
		{name: "why-not", args: []string{"why-not", "4711"}},
		{name: "why-not", args: []string{"why-not", "4711@n1"}},
		{name: "why-not-refused", args: []string{"why-not", "1"}},
		{name: "mistyped", args: []string{"mirgate", "4711", "n2"}, code: console.ExitUsage},
		{name: "explain-movable", args: []string{"explain", "4711"}},
		{name: "explain-refused", args: []string{"explain", "1@n1"}},
		{name: "explain-json", args: []string{"explain", "1", "--json"}, width: 80},
		{name: "migrate-moved", result: moved, args: []string{"migrate", "4711", "n2"}},
		{name: "migrate-moved-json", result: moved, args: []string{"migrate", "4711", "n2", "--json"}, width: 80},
		{name: "migrate-refused", result: refused, args: []string{"migrate", "88", "n2"}, code: console.ExitRefused},
		{name: "migrate-refused-json", result: refused, args: []string{"migrate", "88", "n2", "--json"}, width: 80, code: console.ExitRefused},
		{name: "migrate-failed", result: failed, args: []string{"migrate", "88", "n2"}, code: console.ExitFailed},
		{name: "migrate-failed-json", result: failed, args: []string{"migrate", "88", "n2", "--json"}, width: 80, code: console.ExitFailed},
	} {
		socket := clitest.Serve(t, &clitest.Agent{Results: []api.MigrateResult{tc.result}})
		code, stdout, stderr := mosixctl(socket, tc.width, tc.args...)
		if (tc.name == "block" || tc.name == "expel" || tc.name == "evacuate") && os.Geteuid() != 0 {
			tc.name, tc.code = tc.name+"-user", console.ExitFailed
		}
		if code != tc.code {
			t.Errorf("%s: exit status %d, want %d", tc.name, code, tc.code)
		}
		text := stdout
		if stderr != "" {
			text += "--- standard error\n" + stderr
		}
		clitest.Golden(t, tc.name, text)
		if slices.Contains(tc.args, "--json") && !json.Valid([]byte(stdout)) {
			t.Errorf("%s: not JSON: %s", tc.name, stdout)
		}
	}
}

// migrate --json keeps its keys, and empty lists are [] and not null.
func TestJSONOfMigrateKeepsTheContract(t *testing.T) {
	socket := clitest.Serve(t, &clitest.Agent{Results: []api.MigrateResult{{PID: 7, Home: "n1", Result: api.ResultMoved}}})
	_, stdout, _ := mosixctl(socket, 0, "migrate", "7", "n2", "--json")
	var m map[string]any
	if err := json.Unmarshal([]byte(stdout), &m); err != nil {
		t.Fatal(err)
	}
	for _, k := range []string{"pid", "home", "from", "to", "result", "strategy", "freeze_ms", "total_ms", "bytes", "rounds", "refusals"} {
		if _, ok := m[k]; !ok {
			t.Errorf("no %q in %s", k, stdout)
		}
	}
	if _, ok := m["refusals"].([]any); !ok {
		t.Errorf("refusals is %v, want a list", m["refusals"])
	}
	if strings.Count(stdout, "\n") != 1 {
		t.Errorf("want one line for programs, got %q", stdout)
	}
}

func TestMigrateAsksForWhatWasSaid(t *testing.T) {
	ag := &clitest.Agent{Results: []api.MigrateResult{{PID: 7, Result: api.ResultMoved}}}
	socket := clitest.Serve(t, ag)
	if code, _, stderr := mosixctl(socket, 0, "migrate", "7@n3", "best", "--strategy", "stop-and-copy"); code != 0 {
		t.Fatalf("exit status %d: %s", code, stderr)
	}
	want := api.MigrateRequest{PID: 7, Home: "n3", To: "best", Strategy: api.StopAndCopy}
	if ag.Asked()[0] != want {
		t.Errorf("asked %+v, want %+v", ag.Asked()[0], want)
	}
}

func TestExitStatuses(t *testing.T) {
	for _, tc := range []struct {
		Err  error
		args []string
		code int
		says string
	}{
		{nil, []string{"status"}, console.ExitOK, ""},
		{nil, []string{"migrate"}, console.ExitUsage, "migrate needs at least 2 arguments"},
		{nil, []string{"migrate", "x", "n2"}, console.ExitUsage, `"x" is not a process id`},
		{nil, []string{"migrate", "7", "n2", "--strategy", "magic"}, console.ExitUsage, "magic"},
		{nil, []string{"block", "--node", ""}, console.ExitUsage, "one node"},
		{nil, []string{"block", "--node", ".."}, console.ExitFailed, "not the name of a node"},
		{nil, []string{"ps", "--state", "gone"}, console.ExitUsage, "want one of home"},
		{nil, []string{"run", "--resume", "true", ":::", "1"}, console.ExitNotStarted, "--joblog"},
		{nil, []string{"run", "--file", ""}, console.ExitNotStarted, "is empty"},
		{nil, []string{"why-not", "5@moon"}, console.ExitUsage, "no such node"},
		{nil, []string{"run", "--queue", "--on", "n2", "true"}, console.ExitNotStarted, "do not apply"},
		{nil, []string{"explain", "0"}, console.ExitUsage, "not a process id"},
		{nil, []string{"status", "--nonsense"}, console.ExitUsage, "unknown flag"},
		{nil, []string{"nonsense"}, console.ExitUsage, "unknown command"},
		{nil, []string{"lab", "nonsense"}, console.ExitUsage, `unknown command "nonsense" for "mosixctl lab"`},
		{nil, []string{"cluster", "nonsense"}, console.ExitUsage, "unknown command"},
		{nil, []string{"docs", "nonsense"}, console.ExitUsage, "unknown command"},
		{nil, []string{"bench", "nonsense"}, console.ExitUsage, "unknown command"},
		{nil, []string{"completion", "nonsense"}, console.ExitUsage, "unknown command"},
		{nil, []string{"help", "nonsense"}, console.ExitUsage, "nonsense"},
		{nil, []string{"help", "lab", "up"}, console.ExitOK, ""},
		{nil, []string{"ps", "-A", "--node", "n2"}, console.ExitUsage, "cannot be used together"},
		{nil, []string{"lab"}, console.ExitOK, ""},
		{nil, []string{"migrate", "7"}, console.ExitUsage, "Usage: mosixctl migrate PROCESS... NODE|home|best"},
		{nil, []string{"bench", "move", "--sizes", "many"}, console.ExitUsage, `"many" is not a size`},
		{nil, []string{"bench", "move", "--dirty", "-3%"}, console.ExitUsage, "not a percentage"},
		{nil, []string{"bench", "call", "--repeat", "0"}, console.ExitUsage, "want 1 to 1000"},
		{nil, []string{"bench", "file", "--files", "3"}, console.ExitUsage, "a power of two"},
		{nil, []string{"bench", "file", "--size", "1KiB"}, console.ExitUsage, "want 128KiB"},
		{nil, []string{"bench", "idle", "--pairs", "0"}, console.ExitUsage, "at least one pair"},
		{nil, []string{"bench", "make", "--files", "0"}, console.ExitUsage, "want 1 to 999 files"},
		{nil, []string{"bench", "exec", "--to", "workstation-7"}, console.ExitFailed, "no other node is alive"},
		{fmt.Errorf("explain 9: %w", control.ErrNoProcess), []string{"explain", "9"}, console.ExitFailed, "no such process"},
		{fmt.Errorf("move 9: %w", control.ErrNoProcess), []string{"migrate", "9", "n2"}, console.ExitFailed, "no such process"},
		{fmt.Errorf("move 9: %w", control.ErrForbidden), []string{"migrate", "9", "n2"}, console.ExitRefused, "not permitted"},
	} {
		code, _, stderr := mosixctl(clitest.Serve(t, &clitest.Agent{Err: tc.Err}), 0, tc.args...)
		if code != tc.code || !strings.Contains(stderr, tc.says) {
			t.Errorf("%v: exit status %d, %q; want %d, %q", tc.args, code, stderr, tc.code, tc.says)
		}
		if hint := strings.Contains(stderr, "--help"); hint != (tc.code == console.ExitUsage) {
			t.Errorf("%v: the hint to --help is %t with status %d", tc.args, hint, code)
		}
	}
}

func TestJSONAlsoWhereTheAgentHasNoResult(t *testing.T) {
	socket := clitest.Serve(t, &clitest.Agent{Err: fmt.Errorf("move 9: %w", control.ErrNoProcess)})
	code, stdout, _ := mosixctl(socket, 0, "migrate", "9", "n2", "--json")
	var res api.MigrateResult
	if err := json.Unmarshal([]byte(stdout), &res); err != nil || code != console.ExitFailed {
		t.Fatalf("exit status %d, %v", code, err)
	}
	if res.PID != 9 || res.Result != api.ResultFailed || !strings.Contains(res.Error, "no such process") {
		t.Errorf("got %+v", res)
	}
}

func TestNoAgent(t *testing.T) {
	for _, args := range [][]string{{"status"}, {"ps"}, {"moves"}, {"explain", "7"}, {"migrate", "7", "n2"}} {
		code, stdout, stderr := mosixctl(filepath.Join(t.TempDir(), "none.sock"), 0, args...)
		if code != console.ExitUnreachable || stdout != "" || !strings.Contains(stderr, "is mosixd running?") {
			t.Errorf("%v: exit status %d, %q, %q", args, code, stdout, stderr)
		}
	}
}

func TestCompletionOffersProcessesAndNodes(t *testing.T) {
	socket := clitest.Serve(t, &clitest.Agent{})
	_, pids, _ := mosixctl(socket, 0, "__complete", "--socket", socket, "migrate", "")
	if !strings.Contains(pids, "4711\t/usr/bin/python3 train.py") || strings.Contains(pids, "1200300") {
		t.Errorf("processes offered:\n%s", pids)
	}
	_, nodes, _ := mosixctl(socket, 0, "__complete", "--socket", socket, "migrate", "4711", "")
	for _, want := range []string{"n2\tload 0.00", "home", "best"} {
		if !strings.Contains(nodes, want) {
			t.Errorf("no %q among the nodes offered:\n%s", want, nodes)
		}
	}
	if strings.Contains(nodes, "workstation-7") {
		t.Errorf("a dead node is offered:\n%s", nodes)
	}
}

func TestManual(t *testing.T) {
	dir := t.TempDir()
	if code, _, stderr := mosixctl("", 0, "docs", "man", dir); code != 0 {
		t.Fatalf("exit status %d: %s", code, stderr)
	}
	for page, wants := range map[string][]string{
		"mosixctl-migrate.1": {"allow-privileged", "Exit status: 0 only if it moved"},
		"mosixd.toml.5":      {"owner_idle", "[[rule]]", "memtotal"},
	} {
		b, err := os.ReadFile(filepath.Join(dir, page))
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range wants {
			if !strings.Contains(string(b), want) {
				t.Errorf("no %q in the manual page %s", want, page)
			}
		}
	}
}

// With --json, commands print JSON for errors too.
func TestErrorsHaveJSON(t *testing.T) {
	for _, args := range [][]string{{"explain", "99999"}, {"why-not", "99999"}, {"status"}, {"events"}, {"owner"}} {
		code, stdout, _ := mosixctl(clitest.Serve(t, &clitest.Agent{Err: fmt.Errorf("process 99999: %w", control.ErrNoProcess)}), 0, append(args, "--json")...)
		var e api.Error
		if err := json.Unmarshal([]byte(stdout), &e); err != nil || code != console.ExitFailed || !strings.Contains(e.Error, "no such process") {
			t.Errorf("%v: status %d, %q (%v)", args, code, stdout, err)
		}
	}
}

// Every command that prints information has the flag --json.
func TestFactsHaveJSON(t *testing.T) {
	a := &app{&console.App{}}
	for _, c := range a.root().Commands() {
		if slices.Contains([]string{"status", "ps", "moves", "migrate", "explain", "check", "demo", "sim", "version"}, c.Name()) && c.Flags().Lookup("json") == nil {
			t.Errorf("%s has no --json", c.Name())
		}
	}
}

// Errors about arguments are rewritten: cobra's are hard to understand.
func TestWrongArguments(t *testing.T) {
	for line, want := range map[string]string{
		"migrate 4711":   "migrate needs at least 2 arguments, and got 1",
		"explain":        "explain needs at least 1 argument, and got 0",
		"run":            "run needs at least 1 argument, and got 0",
		"owner here now": "owner needs at most 1 argument, and got 2",
		"status n2":      `status takes no arguments, and got "n2"`,
		"cluster add":    `unknown command "add" for "mosixctl cluster"`,
	} {
		if code, _, errs := mosixctl("/nonexistent", 0, strings.Fields(line)...); code != console.ExitUsage || !strings.Contains(errs, want) {
			t.Errorf("%s: status %d, %s", line, code, errs)
		}
	}
}
