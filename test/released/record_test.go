package released

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var record = flag.Bool("record", false, "replace the facts in testdata with those of the programs in MOSIX_BIN")

const indent = "    "

// entry is a line of a record that is not indented, with the facts below it.
type entry struct {
	line  string
	facts []string
}

func (e entry) isSubject() bool { return e.line != "" && !strings.HasPrefix(e.line, "#") }

func readRecord(t *testing.T, path string) (entries []entry) {
	for line := range strings.Lines(readFile(t, path)) {
		line = strings.TrimSuffix(line, "\n")
		if fact, ok := strings.CutPrefix(line, indent); ok {
			last := &entries[len(entries)-1]
			last.facts = append(last.facts, fact)
		} else {
			entries = append(entries, entry{line: line})
		}
	}
	return entries
}

func readFile(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// observer returns the facts of a subject, and the output that they come from.
type observer func(subject string) (facts []string, output string)

// compare observes the subjects of a record in their order, and reports each fact that is lost without a break.
func compare(t *testing.T, name string, observe observer) {
	path := filepath.Join("testdata", name)
	if *record {
		rewrite(t, path, observe)
		return
	}
	unused := breaksOf(name)
	for _, e := range readRecord(t, path) {
		if !e.isSubject() {
			continue
		}
		if len(e.facts) == 0 {
			t.Errorf("%s: %s\nhas no facts: record them with the programs of the release", path, e.line)
		}
		facts, output := observe(e.line)
		lost := lacking(e.facts, facts)
		for _, b := range breaksOf(name) {
			covered := b.covers(e.line)
			if slices.ContainsFunc(lost, covered) {
				lost = slices.DeleteFunc(lost, covered)
				unused = slices.DeleteFunc(unused, func(other breach) bool { return other == b })
			}
		}
		if len(lost) > 0 {
			added := lacking(facts, e.facts)
			t.Errorf("%s: %s\nreleased, and now lost or changed:\n%snot in the record:\n%soutput:\n%.2000s", path, e.line, indented(lost), indented(added), output)
		}
	}
	for _, b := range unused {
		t.Errorf("%+v breaks no fact: remove it from the list", b)
	}
}

// rewrite replaces the facts of a record with those that observe returns.
func rewrite(t *testing.T, path string, observe observer) {
	var text strings.Builder
	for _, e := range readRecord(t, path) {
		text.WriteString(e.line + "\n")
		if e.isSubject() {
			facts, output := observe(e.line)
			text.WriteString(indented(facts))
			t.Logf("%s\n%s", e.line, output)
		}
	}
	if t.Failed() {
		return
	}
	if err := os.WriteFile(path, []byte(text.String()), 0o644); err != nil {
		t.Fatal(err)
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
