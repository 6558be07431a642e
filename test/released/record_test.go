package released

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var record = flag.String("record", "", "add the facts of the programs in MOSIX_BIN to testdata, as those of this `release`")

const (
	indent = "    "
	since  = "  # since " // between a fact and the first release that has shown it
)

// entry is a line of a record that is not indented, with the facts below it.
type entry struct {
	line  string
	facts []string
	text  string // of the facts, with their releases
}

func (e entry) isSubject() bool { return e.line != "" && !strings.HasPrefix(e.line, "#") }

func readRecord(t *testing.T, path string) (entries []entry) {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSuffix(line, "\n")
		if fact, ok := strings.CutPrefix(line, indent); ok {
			last := &entries[len(entries)-1]
			last.text += line + "\n"
			fact, _, _ = strings.Cut(fact, since)
			last.facts = append(last.facts, fact)
		} else {
			entries = append(entries, entry{line: line})
		}
	}
	return entries
}

// observer returns the facts of a subject, and the output that they come from.
type observer func(subject string) (facts []string, output string)

// compare observes the subjects of a record in their order, and reports each fact that is lost.
func compare(t *testing.T, name string, observe observer) {
	path := filepath.Join("testdata", name)
	var next strings.Builder
	for _, e := range readRecord(t, path) {
		next.WriteString(e.line + "\n" + e.text)
		if !e.isSubject() {
			continue
		}
		facts, output := observe(e.line)
		added := slices.DeleteFunc(slices.Clone(facts), func(f string) bool { return slices.Contains(e.facts, f) })
		if *record != "" {
			for _, fact := range added {
				next.WriteString(indent + fact + since + *record + "\n")
			}
			t.Logf("%s\n%s", e.line, output)
		} else if len(e.facts) == 0 {
			t.Errorf("%s: %s\nhas no facts: record them with the programs of the release", path, e.line)
		}
		if lost := lacking(e.facts, facts); len(lost) > 0 {
			t.Errorf("%s: %s\nreleased, and now lost or changed:\n%snot in the record:\n%soutput:\n%.2000s", path, e.line, indented(lost), indented(added), output)
		}
	}
	if *record != "" && !t.Failed() {
		if err := os.WriteFile(path, []byte(next.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func indented(facts []string) (text string) {
	for _, f := range facts {
		text += indent + f + "\n"
	}
	return text
}

// lacking returns the released facts that no present fact keeps.
func lacking(released, present []string) (lost []string) {
	for _, old := range released {
		if !slices.ContainsFunc(present, func(now string) bool { return keeps(now, old) }) {
			lost = append(lost, old)
		}
	}
	return lost
}

// keeps reports whether a script for the fact old works with the fact now. A table may get columns
// at its end. A key that was null has shown no type.
func keeps(now, old string) bool {
	if key, ok := strings.CutSuffix(old, ": null"); ok {
		return strings.HasPrefix(now, key+": ")
	}
	return now == old || strings.HasPrefix(old, "table ") && strings.HasPrefix(now, old+columnMark)
}

func TestWhatCountsAsAChange(t *testing.T) {
	t.Parallel()
	const metric = "# TYPE mosix_a gauge\n"
	for _, c := range []struct {
		before, after string
		lost          bool
	}{
		{"PID  LAST SEEN\n1  now\n", "   PID    LAST SEEN  MORE\n", false},
		{"PID  COMMAND\n", "PID  COPY  COMMAND\n", true},
		{"PID  COMMAND\n", "PID  COMMANDS\n", true},
		{"PID  COMMAND\n", "NODE  LOAD\n\nPID  COMMAND\n", true},
		{`{"a":[{"b":1}]}`, `{"c":true,"a":[{"b":2,"d":""}]}`, false},
		{`{"a":[{"b":1}]}`, `{"a":[{"b":"1"}]}`, true},
		{`{"a":[{"b":1}]}`, `{"a":[{"c":1}],"b":1}`, true},
		{`{"a":[]}`, `{"a":null}`, true},
		{`{"a":null}`, `{"a":[]}`, false},
		{`{"a":null}`, `{}`, true},
		{metric + `mosix_a{b="1"} 1`, metric + `mosix_a{b="2"} 2`, false},
		{metric + `mosix_a{b="1"} 1`, metric + `mosix_a{c="1"} 1`, true},
		{metric + "mosix_a 1", "# TYPE mosix_a counter\nmosix_a 1", true},
	} {
		if lost := lacking(shapes(c.before), shapes(c.after)); len(lost) > 0 != c.lost {
			t.Errorf("from %q to %q: lost %q", c.before, c.after, lost)
		}
	}
}
