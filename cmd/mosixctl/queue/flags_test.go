package queue

import (
	"context"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

func TestWidth(t *testing.T) {
	t.Parallel()
	nodes := []api.Node{{Name: "home", Self: true, CPUs: 4}, {Name: "b", State: api.NodeAlive, CPUs: 15}}
	for text, want := range map[string]int{"0": 19, "50%": 10, "1%": 1, "200%": 38, "-1": 18, "+2": 21, "-99": 1} {
		w, err := ParseWidth(text)
		if got := (&Room{Width: w}).Limit(nodes, map[id.Node]int{"b": 11}, time.Now()); err != nil || got != want {
			t.Errorf("-j %s: %d jobs, %v; want %d", text, got, err, want)
		}
	}
}

func TestTimeout(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{"90": 90 * time.Second, ".5": time.Second / 2, "1d1.5H3": 25*time.Hour + 30*time.Minute + 3*time.Second, "200%": 0, "0": 0} {
		if got, err := ParseTimeout(text); err != nil || got.limit() != want {
			t.Errorf("%s: %v, %v; want %v", text, got.limit(), err, want)
		}
	}
	share, _ := ParseTimeout("200%")
	for _, took := range []time.Duration{9, 1, 2} {
		share.learn(took)
	}
	if share.limit() != 4 {
		t.Errorf("200%% of 9, 1 and 2 ns is %v", share.limit())
	}
}

// No text of a flag gives a value that ends all jobs at once, or starts none.
func FuzzFlags(f *testing.F) {
	for _, s := range []string{"now,fail=0", "soon,done=0.5%", "999999999d", "10ms", "0%", "-9999", "1e9"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		halt, _ := ParseHalt(s)
		timeout, _ := ParseTimeout(s)
		width, _ := ParseWidth(s)
		if halt.check(Result{}, tally{}, 5) != nil || timeout.limit() < 0 || width.Of(4) < 1 || max(width.Of(4), width.Fixed) > MaxRunning {
			t.Errorf("%+v, %+v, %+v", halt, timeout, width)
		}
	})
}

func TestDoubtfulLines(t *testing.T) {
	t.Parallel()
	var got []string
	text := "# a \\\r\n\r\necho a \\ \r\necho \\\\\r\necho\u00a0a\r\necho “a”\r\necho '“a”'\r\n\ufeffecho\r\n"
	lines, _ := Source{File: "-", Warn: func(s string) { got = append(got, regexp.MustCompile(`\d+`).FindString(s)) }}.Read(strings.NewReader(text), false)
	if want := []string{"3", "5", "6", "8"}; !slices.Equal(got, want) || len(lines) != 7 {
		t.Errorf("%d lines, warnings about %v, want %v", len(lines), got, want)
	}
}

func TestLogKeepsNamesAsText(t *testing.T) {
	t.Parallel()
	const command = "echo\t\x1b[2J"
	if line := (Result{Seq: 1, Host: "a\tb\n", Command: command}).line(); strings.Count(line, "\t") != 8 || strings.Count(line, "\n") != 1 || strings.Contains(line, "\x1b") {
		t.Errorf("logged %q", line)
	}
	const odd, escaped = `<b>"'%s` + "\x1b[2J\n\r\t\u009b.", `<b>"'%s\x1b[2J\n\r\t\u009b.`
	const inContainer = "podman run --name container" + odd + " program" + odd
	line := Result{Seq: 1, Host: "node" + odd, Command: inContainer}.line()
	if f := strings.Split(line, "\t"); len(f) != 9 || f[1] != "node"+escaped || f[8] != "podman run --name container"+escaped+" program"+escaped+"\n" {
		t.Errorf("logged %q", line)
	}
	if _, err := parseLog(logHeader+"1\t:\t0\t0\t0\t0\t0\t0\t"+command+"\n", jobsOf(t, ":::", command)); err != nil {
		t.Errorf("a log with raw control characters: %v", err)
	}
}

// The agent of this test reports a move to n2 for each PID in the file away. It reports the loss of
// the PIDs in the file lost.
func TestLostJobs(t *testing.T) {
	t.Parallel()
	// The agent answers one request after the other, so the second new line follows a request that had the PID.
	const leave = `echo $BASHPID >>away; n=$(wc -l <asked); until [ $(wc -l <asked) -gt $((n+1)) ]; do sleep 0.05; done; `
	const die = `echo $BASHPID >>lost; kill -9 $BASHPID`
	for script, want := range map[string]string{
		leave + "echo moved": "moved\nn2",
		"mkdir once 2>&- && { echo first; " + leave + die + "; } | cat; echo whole": "(1 was lost with its host n2)whole\nhome",
		"sleep 0.2; " + die:        strings.Repeat("(1 was lost with its host n2)", maxLosses) + "[1: was lost with its host n2]n2",
		leave + "kill -9 $BASHPID": "[1: signal 9 (killed) on n2]n2",
	} {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			hosts := &Hosts{Home: "home", Moves: func(context.Context) (all api.Moves, err error) {
				for file, m := range map[string]api.Move{"/away": {To: "n2", Result: api.ResultMoved}, "/lost": {From: "n2", Cause: api.CauseLost}} {
					text, _ := os.ReadFile(dir + file)
					for word := range strings.FieldsSeq(string(text)) {
						pid, _ := strconv.Atoi(word)
						m.PID, m.EndedUnixMS = id.HomePID(pid), time.Now().UnixMilli()
						all.Moves = append(all.Moves, m)
					}
				}
				f, err := os.OpenFile(dir+"/asked", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
				if err == nil {
					_, err = f.WriteString("\n")
					f.Close()
				}
				return all, err
			}}
			got := output(t.Context(), jobsOf(t, ":::", "cd "+dir+"; touch asked; "+script), Options{Hosts: hosts, Log: dir + "/log"})
			log, _ := os.ReadFile(dir + "/log")
			if got += strings.Split(strings.TrimPrefix(string(log), logHeader), "\t")[1]; got != want {
				t.Errorf("%s: output and host are %q, want %q", script, got, want)
			}
		})
	}
}

func TestLogFromASpreadsheet(t *testing.T) {
	t.Parallel()
	o := Options{Log: t.TempDir() + "/log", Resume: true}
	if err := os.WriteFile(o.Log, []byte(logHeader+"1\t:\t0\t0\t0\t0\t0\t0\t"+`"echo ""a"""`), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"b\n", ""} {
		if got := output(t.Context(), jobsOf(t, ":::", `echo "a"`, "echo b"), o); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
