package rules

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/node/api"
	"mosix/node/locks"
)

// bookOf opens a book that reads no files of users.
func bookOf(t *testing.T, conf config.Config) *Book {
	conf.StateDir = t.TempDir()
	log := slog.New(slog.DiscardHandler)
	return Open(Options{Config: func() *config.Config { return &conf }, Log: log, Locks: locks.Open(filepath.Join(conf.StateDir, "locks"), log)})
}

func TestParseRules(t *testing.T) {
	rs, err := parseRules([]byte(`
[[rule]]
command = "ffmpeg*"
require = "cpus >= 4"
prefer = "tag('fast')"
most = 3
[[rule]]
command = "backup"
move = "never"
`))
	if err != nil || len(rs) != 2 || rs[0].require == nil || rs[0].prefer == nil || !rs[0].matches(command{comm: "ffmpeg-7"}) || rs[1].matches(command{comm: "ffmpeg"}) {
		t.Errorf("%+v, %v", rs, err)
	}
	for text, want := range map[string]string{
		"[[rule]]\ncommand = \"a\"\nmove = \"always\"":                            `rule 1 ("a"): move: "always" is not valid`,
		"[[rule]]\ncommand = \"a\"\nrequire = \"load <\"":                         `rule 1 ("a"): require: column 7`,
		"[[rule]]\ncommand = \"a\"\nprefer = \"load = 1\"":                        `rule 1 ("a"): prefer: column 6`,
		"[[rule]]\ncommand = \"[\"":                                               `rule 1 ("["): command`,
		"[[rule]]\nmove = \"never\"":                                              `line 1: rule 1 (""): command`,
		"[[rule]]\ncommand = \"a\"\nmost = -1":                                    `rule 1 ("a"): most`,
		"[[rule]]\ncommand = \"a\"\nrequires = \"load<1\"":                        `line 3: key "rule.requires" is not known; "Rules for commands" in docs/usage.md lists`,
		"[[rule]]\ncommand = 'a'\n\n[[ rule ]]\ncommand = 'b'\nprefer = 'load <'": `line 4: rule 2 ("b"): prefer: column 7`,
		"[[rule]":               "line 1: ",
		"[[rule]]\ncommand = 7": "line 2: rule.command: want a text in quotes",
	} {
		if _, err := parseRules([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}
}

func TestRulesForContainersAndUnits(t *testing.T) {
	rs, err := parseRules([]byte("[[rule]]\ncontainer = 'db-*'\n[[rule]]\nunit = 'sim'\ncommand = 'run'"))
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		c    command
		want [2]bool
	}{
		{command{comm: "run"}, [2]bool{}},
		{command{comm: "run", container: "db-1", unit: "other.service"}, [2]bool{true, false}},
		{command{comm: "run", container: "web", unit: "sim.service"}, [2]bool{false, true}},
		{command{comm: "sh", unit: "sim.service"}, [2]bool{}},
	} {
		if got := [2]bool{rs[0].matches(x.c), rs[1].matches(x.c)}; got != x.want {
			t.Errorf("%+v: %v, want %v", x.c, got, x.want)
		}
	}
}

// TestBrokenRules: if the rules cannot be read, no process leaves that they may keep here.
func TestBrokenRules(t *testing.T) {
	file := filepath.Join(t.TempDir(), "rules.toml")
	b, events := bookOf(t, config.Config{Rules: file}), 0
	b.o.Event = func(api.Event) { events++ }
	stamp := time.Now().Add(-time.Hour)
	for _, step := range []struct{ text, never, why string }{
		{"[[rule]]\ncommand = backup", "", "line 2: rule.command: want"},
		{"[[rule]]\ncommand = 'backup'\nmove = 'never'", "never", ""},
		{"[[rule]]\ncommand = backup", "never", ""}, // the previous rules stay in force
		{"\xef\xbb\xbf", "", ""},
	} {
		if err := os.WriteFile(file, []byte(step.text), 0o600); err != nil {
			t.Fatal(err)
		}
		stamp = stamp.Add(time.Second)
		if err := os.Chtimes(file, stamp, stamp); err != nil {
			t.Fatal(err)
		}
		for range 2 { // also if the file has not changed
			b.admin.read = time.Time{}
			never := ""
			rs, why := b.adminRules(func() command { return command{comm: "backup"} })
			if len(rs) > 0 {
				never = rs[0].Move
			}
			if never != step.never || !strings.Contains(why, step.why) || step.why == "" && why != "" {
				t.Errorf("%q: %q, %q; want %q, %q", step.text, never, why, step.never, step.why)
			}
			if ws := b.Warnings(); (len(ws) == 1) != strings.HasSuffix(step.text, "= backup") {
				t.Errorf("%q: warnings %v", step.text, ws)
			}
		}
	}
	if events != 2 {
		t.Errorf("%d events, want one for each file that is wrong", events)
	}
}
