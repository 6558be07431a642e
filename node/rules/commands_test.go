package rules

import (
	"bufio"
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/internal/config"
)

func rulesOf(t testing.TB, patterns ...string) []rule {
	t.Helper()
	var text string
	for _, p := range patterns {
		text += fmt.Sprintf("[[rule]]\ncommand = %q\n", p)
	}
	list, err := parseRules([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	for i := range list {
		list[i].resolve()
	}
	return list
}

func TestScriptOf(t *testing.T) {
	for line, want := range map[string]string{
		"python3 train.py data.py":                   "train.py",
		"python3.11 -uB -W ignore -X dev train.py":   "train.py",
		"python3 -Wignore::DeprecationWarning a.py":  "a.py",
		"python3 -um torch.run a.py":                 "torch.run",
		"python3 -uc pass train.py":                  "",
		"python3 - train.py":                         "",
		"bash -euo pipefail +x -- job.sh":            "job.sh",
		"sh -ec job.sh":                              "",
		"perl -Mfeature=say -I lib -w x.pl":          "x.pl",
		"perl -ne print x.pl":                        "",
		"nodejs --max-old-space-size=99 -r a app.js": "app.js",
		"java -Xmx1g -cp lib -ea -jar app.jar":       "app.jar",
		"R --no-echo --file=fit.R":                   "fit.R",
		"awk -F : -f sum.awk data":                   "sum.awk",
		"vim train.py":                               "",
	} {
		if got := scriptOf("", strings.Fields(line)); got != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}

func TestRulesKnowRealProcesses(t *testing.T) {
	dir := t.TempDir()
	const body = "cd /; echo ready; read x\n"
	setup := exec.Command("sh", "-ec", `mkdir real; ln -s real link; cp /bin/sh real/nightly_backup_job; ln -s real/nightly_backup_job backup
printf %s "$0" >train.sh; printf '#!/bin/sh -u\n%s' "$0" >a_script_with_a_long_name; printf '#!/usr/bin/env sh\n%s' "$0" >by_env
printf '#!%s/backup\n%s' "$PWD" "$0" >script_of_another_language; chmod +x a_s* by_env script*`, body)
	setup.Dir = dir
	if out, err := setup.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for line, want := range map[string]struct{ yes, no string }{
		"real/nightly_backup_job -c '" + body + "'": {"nightly_backup_job nightly_backup_ *_job @/real/* @/link/* @/link/nightly_backup_job real/*job", "backup @/* /real/* @/backup"},
		"env PATH=$PWD backup -c '" + body + "'":    {"backup @/backup nightly_backup_job", "/usr/bin/backup"},
		"sh -u train.sh other.sh":                   {"sh train.sh *.sh @/train.sh", "other.sh -u"},
		"./a_script_with_a_long_name x":             {"a_script_with_a_long_name @/a_script_with_a_long_name", "x"},
		"./by_env":                                  {"by_env @/by_env sh", "env"},
		"$PWD/script_of_another_language":           {"script_of_another_language @/script_*", "train.sh"},
	} {
		c := exec.Command("sh", "-c", "exec "+line)
		c.Dir = dir
		in, _ := c.StdinPipe()
		out, _ := c.StdoutPipe()
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		names := commandOf(c.Process.Pid)
		for patterns, match := range map[string]bool{want.yes: true, want.no: false} {
			for _, r := range rulesOf(t, strings.Fields(strings.ReplaceAll(patterns, "@", dir))...) {
				if r.matches(names) != match {
					t.Errorf("%q matches %+v: %v", r.Command, names, !match)
				}
			}
		}
		in.Close()
		_ = c.Wait() // read fails
	}
}

// A rule that matches the kernel's name keeps its precedence over rules for other names.
func TestPrecedence(t *testing.T) {
	args := []string{"/usr/bin/python3", "train.py"}
	for _, tc := range []struct{ comm, rules, want string }{
		{"python3", "python3 train.py", "python3"},
		{"python3", "train.py python3 *", "python3 train.py"},
		{"python3", "perl *.py train.py", "*.py"},
		{"train.py", "python* train.py", "train.py"}, // started by its #! line
		{"train.py", "perl", ""},
	} {
		var got []string
		for _, r := range choose(rulesOf(t, strings.Fields(tc.rules)...), newCommand(tc.comm, "/usr/bin/python3.11", args, []string{"/"})) {
			got = append(got, r.Command)
		}
		if !slices.Equal(got, strings.Fields(tc.want)) {
			t.Errorf("%+v: %q", tc, got)
		}
	}
}

func TestRulesThatNeverMatch(t *testing.T) {
	for _, patterns := range [][]string{{"backup "}, {"back\u00a0up"}, {"\u200bbackup"}, {"python3 a.py"}, {"make -j"}, {"~/bin/x"}, {"./x"}, {"/opt/x/"},
		{"^x$"}, {"a|b"}, {"gzip,xz"}, {"/etc"}, {"a", "a"}, {"*", "/bin/x*"}, {"back*", "backup"}, {"x", "/bin/x"}} {
		if list := rulesOf(t, patterns...); list[len(list)-1].warning == "" {
			t.Errorf("%q: no warning", patterns)
		}
	}
	for _, r := range rulesOf(t, "nightly_backup_job", "/usr/local/bin/backup", "backup", "train.py", "Web Content", "g++", "a?", "a*", "/opt/my app/*", "*") {
		if r.warning != "" || r.doubts != nil {
			t.Error(r.warning, r.doubts)
		}
	}
	if got := warningsOf(rulesOf(t, "Sleep", "backup.", "ｂａｃｋｕｐ")); len(got) != 3 {
		t.Errorf("want three doubts: %q", got)
	}
}

// The agent logs such a rule once, and notices a new file that has the old mtime.
func TestRulesAreReadAgain(t *testing.T) {
	var log bytes.Buffer
	file := filepath.Join(t.TempDir(), "rules.toml")
	b := bookOf(t, config.Config{Rules: file})
	b.o.Log = slog.New(slog.NewTextHandler(&log, nil))
	for _, name := range []string{"ab", "a ", "a "} {
		if err := os.WriteFile(file, []byte("[[rule]]\ncommand = '"+name+"'"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(file, time.Unix(1, 0), time.Unix(1, 0)); err != nil {
			t.Fatal(err)
		}
		b.admin.read = time.Time{}
		b.adminRules(nil)
	}
	if strings.Count(log.String(), "can never match") != 1 {
		t.Errorf("want one warning:\n%s", &log)
	}
}

func FuzzRulesAndCommands(f *testing.F) {
	f.Add("[[rule]]\ncommand = 'a b'\n[[rule]]\ncommand = '/*/t*'", "python3\x00-W\x00\x00train.py")
	f.Fuzz(func(t *testing.T, text, line string) {
		list, _ := parseRules([]byte(text))
		args := strings.Split(line, "\x00")
		c := newCommand(CommOf(args[0]), args[0], args, []string{"/home"})
		found := choose(list, c)
		if i := slices.IndexFunc(list, func(r rule) bool { return r.matchesComm(c) }); i >= 0 && found[0].Command != list[i].Command {
			t.Errorf("%q has lost its precedence to %q", list[i].Command, found[0].Command)
		}
	})
}
