package queue

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

func jobsOf(t testing.TB, args ...string) *Jobs {
	t.Helper()
	command, sources, err := Split(args)
	var lists [][]string
	for _, s := range sources {
		lists = append(lists, s.Words)
	}
	jobs, err2 := NewJobs(command, lists, Form{})
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	return jobs
}

func noMoves() *Hosts {
	return &Hosts{Home: "home", Moves: func(context.Context) (api.Moves, error) { return api.Moves{}, nil }}
}

// output runs three jobs at a time. It returns their output, the failures and the error as one text.
func output(ctx context.Context, jobs *Jobs, o Options) string {
	var b strings.Builder
	o.Env, o.Stdout, o.Stderr, o.Room = os.Environ(), &b, &b, func([]int) int { return 3 }
	if o.Progress == nil {
		o.Progress = func(Progress) {}
	}
	if o.Log == "" {
		dir, err := os.MkdirTemp("", "queue")
		if err != nil {
			return err.Error()
		}
		defer os.RemoveAll(dir)
		o.Log, o.Temporary = dir+"/log", true
	}
	if o.Hosts == nil {
		o.Hosts = noMoves()
	}
	o.Rerun = func(r Result) { fmt.Fprintf(&b, "(%d %s)", r.Seq, r.Outcome("home")) }
	failed, err := Run(ctx, jobs, o)
	for _, f := range failed {
		fmt.Fprintf(&b, "[%d: %s]", f.Seq, strings.TrimPrefix(f.Outcome("home"), "failed with "))
	}
	if err != nil {
		b.WriteString(err.Error())
	}
	return b.String()
}

func TestCommands(t *testing.T) {
	t.Chdir(t.TempDir())
	for want, args := range map[string][]string{
		"a 1\na 2\nb 1\nb 2\n":                {"echo", ":::", "a", "b", ":::", "1", "2"},
		"d.e/f.tar f.tar.gz d.e f.tar 1\n":    {"echo {.} {/} {//} {/.} {#}", ":::", "d.e/f.tar.gz"},
		"y x {3} .\n":                         {"echo {2.} {1} {3} ${1}.", ":::", "x", ":::", "y.c"},
		"IT'S  $X A\n":                        {"echo", "it's  $x", "{}", "|", "tr", "a-z", "A-Z", ":::", "a"},
		"a\nb\nc\n":                           {":::", "echo a; echo b >/dev/stdout; (sleep 0.1; echo c) &"},
		"a b\n":                               {"# don't\nx={}; cat <<E\n$x\nE\n", ":::", "a b"},
		"42\n":                                {"echo $(( {} * 2 ))", ":::", "21"},
		"first\nsecond\n":                     {":::", "until [ -e f ]; do sleep 0.01; done; echo first", " # comment", "echo second; touch f"},
		"[1: status 3][3: signal 9 (killed)]": {":::", "exit 3", "true", "kill -9 $$"},
		"":                                    {"echo", ":::"},
	} {
		if got := output(t.Context(), jobsOf(t, args...), Options{}); got != want {
			t.Errorf("%q prints %q, want %q", args, got, want)
		}
	}
	if got := output(t.Context(), jobsOf(t, "echo", ":::", strings.Repeat("x", 1<<20), "next"), Options{}); !strings.HasSuffix(got, "too long\nnext\n[1: status 126]") {
		t.Errorf("an input that is too long: %.200s", got)
	}
	for _, command := range []string{"", "echo;", "echo |", "echo >", "X=1", "echo {%}", "echo {1=s/a/b/=}", "echo # comment", "cat <<E\n{}\nE"} {
		if _, err := NewJobs([]string{command}, [][]string{{"input"}}, Form{}); err == nil {
			t.Errorf("%q was accepted", command)
		}
	}
	if _, err := NewJobs([]string{"echo"}, slices.Repeat([][]string{make([]string, 1000)}, 9), Form{}); err == nil {
		t.Error("10^27 jobs were accepted")
	}
}

// The expected words are those that GNU parallel 20221122 prints.
func TestPartsOfPaths(t *testing.T) {
	for input, want := range map[string]string{
		"https://x/y.z": "https://x/y|y.z|https://x|y|",
		"./-old/c.csv":  "./-old/c|c.csv|./-old|c|",
		"a/../b/./c":    "a/../b/./c|c|a/../b/.|c|",
		"a/b.c/":        "a/b.c/||a||",
		"a//b//":        "a//b//||a||",
		"a/":            "a/||.||",
		"a.b/.c":        "a.b/|.c|a.b||",
		"//a":           "//a|a|/|a|",
		"/":             "/||/||",
		"..":            ".|..|.|.|",
		"":              "||.||",
	} {
		if got := output(t.Context(), jobsOf(t, "printf '%s|' {.} {/} {//} {/.}", ":::", input), Options{}); got != want {
			t.Errorf("%q gives %q, want %q", input, got, want)
		}
	}
	args := slices.Concat([]string{"echo", "{10/}", "{11}"}, slices.Repeat([]string{":::", "a"}, 9), []string{":::", "x/tenth"})
	if got := output(t.Context(), jobsOf(t, args...), Options{}); got != "tenth {11}\n" {
		t.Errorf("ten lists give %q", got)
	}
}

// An input reaches the program unchanged, in any kind of quotes. So does the text in the job log.
func FuzzInputsStayText(f *testing.F) {
	for _, s := range []string{"", "a  b", "it's", `"; echo no; "`, "$(echo no)`echo no`", "*", "\\", "a\nb", "{}", "{1,2}", "~", "\xff"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, input string) {
		if strings.Contains(input, "\x00") || len(input) > 1000 {
			return
		}
		jobs, _ := NewJobs([]string{`printf '<%s>' {} '{}' "{}" "$(printf %s. {})" $'\'{}\'' {}`}, [][]string{{input}}, Form{})
		want := fmt.Sprintf("<%s><%[1]s><%[1]s><%[1]s.><'%[1]s'><%[1]s>", input)
		for _, jobs := range []*Jobs{jobs, jobsOf(t, ":::", jobs.At(0).Text)} {
			if got := output(t.Context(), jobs, Options{}); got != want {
				t.Errorf("%s prints %q, want %q", jobs.At(0).Script, got, want)
			}
		}
	})
}

// Any command can be logged and read back, and no log makes the parser fail badly.
func FuzzCommandAndLog(f *testing.F) {
	f.Add("echo \"$(x '{1/.}')\"\t)`\n\\", "1\t:\t0\t0\t0\t0\t0\t0\tx\n-1\t\t\t\t\t\t0\t0\t")
	f.Fuzz(func(t *testing.T, command, log string) {
		jobs, err := NewJobs([]string{command}, [][]string{{"a b"}}, Form{})
		if err != nil {
			return
		}
		_, _ = parseLog(logHeader+log, jobs)
		loggedJobs([]byte(log))
		got, err := parseLog(logHeader+Result{Seq: 1, Exit: 7, Command: jobs.At(0).Text}.line(), jobs)
		if err != nil || got[1].Exit != 7 {
			t.Errorf("%v, %v", got, err)
		}
	})
}

func TestFilesOfInputs(t *testing.T) {
	for _, text := range []string{"a\nb c\n", "\ufeffa\r\n\r\nb c", "a\rb c\r", "\xff\xfea\x00\n\x00b\x00 \x00c\x00"} {
		if got, err := (Source{File: "-"}).Read(strings.NewReader(text), false); !slices.Equal(got, []string{"a", "b c"}) {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	if got, _ := (Source{File: "-"}).Read(strings.NewReader("a\r\n\x00\xff\x00"), true); !slices.Equal(got, []string{"a\r\n", "\xff"}) {
		t.Errorf("with -0: %q", got)
	}
	if _, err := (Source{File: "/dev/zero"}).Read(nil, true); err == nil {
		t.Error("an endless file was accepted")
	}
}

func TestResume(t *testing.T) {
	t.Chdir(t.TempDir())
	jobs := jobsOf(t, ":::", "echo one; [ -e pid ] || { sleep 1000 & echo $! >pid; wait; }", "until [ -s pid ]; do sleep 0.01; done; mkdir once; echo two", "! mkdir tried 2>&-")
	expect := func(ctx context.Context, jobs *Jobs, o Options, want string) {
		t.Helper()
		if got := output(ctx, jobs, o); !strings.HasSuffix(got, want) || !strings.HasPrefix(got, "job log") && got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	resume := Options{Log: "log", Resume: true}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	expect(ctx, jobs, Options{Log: "log", Progress: func(p Progress) {
		if p.Done == 2 {
			expect(ctx, jobs, resume, "a killed one still runs")
			interrupt()
		}
	}}, "[3: status 1]context canceled")
	text, _ := os.ReadFile("pid")
	if line, _ := os.ReadFile("/proc/" + strings.TrimSpace(string(text)) + "/cmdline"); len(line) > 0 {
		t.Error("the child of an interrupted job still runs")
	}

	log, _ := os.ReadFile("log")
	if err := os.WriteFile("log", append(log, "1\t:\t17"...), 0o600); err != nil { // a power failure
		t.Fatal(err)
	}
	expect(t.Context(), jobsOf(t, "echo", ":::", "1", "2", "3"), resume, "the same command and inputs")
	expect(t.Context(), jobs, Options{Log: "log"}, "add --resume, or remove log.output")
	expect(t.Context(), jobs, resume, "one\ntwo\n[3: status 1]")
	expect(t.Context(), jobs, Options{Log: "log", ResumeFailed: true}, "")
	expect(t.Context(), jobs, resume, "")
	expect(t.Context(), jobs, Options{Log: "pid"}, "is not a job log in UTF-8")
}

func TestReaderThatDoesNotRead(t *testing.T) {
	r, w := io.Pipe()
	defer r.Close()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	_, err := Run(ctx, jobsOf(t, ":::", "echo", "echo", "sleep 1000"), Options{Log: t.TempDir() + "/log", Hosts: noMoves(), Stdout: w, Progress: func(Progress) {}, Room: func(groups []int) int {
		for _, g := range groups {
			if line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", g)); strings.Contains(string(line), "1000") {
				interrupt()
			}
		}
		return 1
	}})
	if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestRoom(t *testing.T) {
	node := func(name id.Node, cpus, busy float64) api.Node {
		return api.Node{Name: name, Self: name == "home", State: api.NodeAlive, CPUs: cpus, Speed: 2, Load: busy / cpus / 2}
	}
	owned := node("b", 8, 0)
	owned.TakesNoGuests = true
	var r Room
	now := time.Now()
	for _, c := range []struct {
		why     string
		after   time.Duration
		home, b api.Node
		jobs    map[id.Node]int
		want    int
	}{
		{"one job always runs", 0, node("home", 2, 9), owned, nil, 1},
		{"jobs that do not leave must not flood home", 0, node("home", 2, 6), node("b", 8, 0), map[id.Node]int{"": 6}, 6},
		{"all processors", 0, node("home", 2, 2), node("b", 8, 8), map[id.Node]int{"": 2, "b": 8}, 10},
		{"the load of ended jobs fades slowly", time.Second, node("home", 2, 2), node("b", 8, 8), map[id.Node]int{"": 2, "b": 5}, 10},
		{"a short peak", time.Second, node("home", 2, 9), node("b", 8, 20), map[id.Node]int{"": 2, "b": 8}, 10},
		{"other work has three processors", time.Minute, node("home", 2, 2), node("b", 8, 8), map[id.Node]int{"": 2, "b": 5}, 7},
		{"the owner is back", 0, node("home", 2, 7), owned, map[id.Node]int{"": 7}, 2},
	} {
		now = now.Add(c.after)
		if got := r.Limit([]api.Node{c.home, c.b}, c.jobs, now); got != c.want {
			t.Errorf("%s: %d jobs, want %d", c.why, got, c.want)
		}
	}
}
