package node

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mosix/balancer"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/node/home"
)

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
	if err != nil || len(rs) != 2 || rs[0].require == nil || rs[0].prefer == nil || !rs[0].fits("ffmpeg-7") || rs[1].fits("ffmpeg") {
		t.Errorf("%+v, %v", rs, err)
	}
	for text, want := range map[string]string{
		"[[rule]]\ncommand = \"a\"\nmove = \"always\"":                            `rule 1 ("a"): move: "always" is not valid`,
		"[[rule]]\ncommand = \"a\"\nrequire = \"load <\"":                         `rule 1 ("a"): require: column 7`,
		"[[rule]]\ncommand = \"a\"\nprefer = \"load = 1\"":                        `rule 1 ("a"): prefer: column 6`,
		"[[rule]]\ncommand = \"[\"":                                               `rule 1 ("["): command`,
		"[[rule]]\nmove = \"never\"":                                              `line 1: rule 1 (""): command`,
		"[[rule]]\ncommand = \"a\"\nmost = -1":                                    `rule 1 ("a"): most`,
		"[[rule]]\ncommand = \"a\"\nrequires = \"load<1\"":                        `line 3: key "rule.requires" is not known`,
		"[[rule]]\ncommand = 'a'\n\n[[ rule ]]\ncommand = 'b'\nprefer = 'load <'": `line 4: rule 2 ("b"): prefer: column 7`,
		"[[rule]":               "line 1: ",
		"[[rule]]\ncommand = 7": "line 2: rule.command: want a text in quotes",
	} {
		if _, err := parseRules([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}
}

// TestBrokenRules: if the rules cannot be read, no process leaves that they may keep here.
func TestBrokenRules(t *testing.T) {
	file := filepath.Join(t.TempDir(), "rules.toml")
	n := &Node{conf: config.Config{Rules: file}, log: slog.New(slog.DiscardHandler)}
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
			n.rules.read = time.Time{}
			never := ""
			r, why := n.ruleFor("backup")
			if r != nil {
				never = r.Move
			}
			if never != step.never || !strings.Contains(why, step.why) || step.why == "" && why != "" {
				t.Errorf("%q: %q, %q; want %q, %q", step.text, never, why, step.never, step.why)
			}
			if ws := n.rules.warnings(file); (len(ws) == 1) != strings.HasSuffix(step.text, "= backup") {
				t.Errorf("%q: warnings %v", step.text, ws)
			}
		}
	}
	if len(n.events.list) != 2 {
		t.Errorf("%d events, want one for each file that is wrong", len(n.events.list))
	}
}

func TestParseIndices(t *testing.T) {
	got, err := parseIndices([]byte("# comment\ntemperature 71.5\n\ngpus 2\n"))
	if err != nil || len(got) != 2 || got["temperature"] != 71.5 {
		t.Errorf("%v, %v", got, err)
	}
	for _, text := range []string{"temperature", "a b c", "1x 2", "load 3", "x NaN", "x hot", strings.Repeat("x", 40) + " 1"} {
		if got, err := parseIndices([]byte(text)); err == nil {
			t.Errorf("%q gives %v", text, got)
		}
	}
}

// The expected CPU time comes from earlier processes of the program, or else from what the process
// itself has used.
func TestProgramsAreLearnt(t *testing.T) {
	var s births
	s.open(t.TempDir())
	if got := s.remainsLocked("x", time.Second); got < 8*time.Second || got > 9*time.Second { // ln(3600) = 8.2
		t.Errorf("%v of a program that is not known", got)
	}
	if got := s.remainsLocked("x", 2*time.Hour); got != 2*time.Hour {
		t.Errorf("%v of one that has used two hours", got)
	}
	for range 4 {
		s.learnLocked("x", 10*time.Second)
	}
	if got := s.remainsLocked("x", 3*time.Second); got != 7*time.Second {
		t.Errorf("%v remain of 10 s", got)
	}
	if got := s.remainsLocked("x", time.Minute); got != time.Minute {
		t.Errorf("%v remain of a process that has used a minute", got)
	}
	if s.wholeLocked("x") != 10*time.Second || s.wholeLocked("y") != unknownLife {
		t.Errorf("%v, %v", s.wholeLocked("x"), s.wholeLocked("y"))
	}
	for i := range 2 * mostPrograms {
		s.learnLocked(strings.Repeat("p", 1+i%7)+string(rune('a'+i%26))+time.Duration(i).String(), time.Second)
	}
	if len(s.programs) > mostPrograms {
		t.Errorf("%d programs are remembered", len(s.programs))
	}
	// The births learn from a process that has ended, not from one that is away.
	gone, away := id.Process{Home: "n1", PID: 1 << 30}, id.Process{Home: "n1", PID: 1<<30 + 1}
	s.running[gone], s.running[away] = &life{program: "gone", cpu: 5 * time.Second}, &life{program: "away", cpu: 5 * time.Second}
	s.endLocked(map[id.Process]bool{away: true})
	if s.programs["gone"] == nil || s.programs["away"] != nil || s.running[away] == nil {
		t.Errorf("gone: %+v, away: %+v", s.programs["gone"], s.programs["away"])
	}
	// The file is saved and read again.
	s.saved, s.changed = time.Now().Add(-time.Hour), true
	s.endLocked(map[id.Process]bool{away: true})
	var again births
	again.path = s.path
	again.open(strings.TrimSuffix(s.path, "/programs.json"))
	if len(again.programs) != len(s.programs) {
		t.Errorf("%d of %d programs come back", len(again.programs), len(s.programs))
	}
}

// TestRuleCountsLeavers: a process that is still on its way counts for the limit of a rule.
func TestRuleCountsLeavers(t *testing.T) {
	file := filepath.Join(t.TempDir(), "rules.toml")
	if err := os.WriteFile(file, []byte("[[rule]]\ncommand = 'node*'\nmost = 1"), 0o600); err != nil {
		t.Fatal(err)
	}
	n := &Node{name: "n1", conf: config.Config{Rules: file}, log: slog.New(slog.DiscardHandler), home: &home.Home{}}
	for outcome, want := range map[balancer.Outcome]bool{balancer.Pending: true, balancer.Refused: false} {
		v := balancer.View{Attempts: []balancer.Attempt{{Process: id.Process{Home: "n1", PID: id.HomePID(os.Getpid())}, Outcome: outcome}}}
		if _, stays := n.barred(&v, id.Process{Home: "n1", PID: 1}, "node.test"); (stays != "") != want {
			t.Errorf("outcome %v: %q", outcome, stays)
		}
	}
}
