package released

import (
	"regexp"
	"strings"
	"testing"

	"mosix/internal/release"
)

// breach is a deliberate break of the release's interface.
type breach struct {
	record        string // the file in testdata
	subject, fact string // regular expressions for what is lost; empty: any
	words         string // of its row in CHANGELOG.md
}

// breaks is emptied when the next release is recorded.
var breaks = []breach{
	{record: "commands.txt", fact: `^mosixctl sim office$`, words: "`mosixctl sim office` is removed"},
	{record: "processes.txt", subject: `ps -o pid,late$`, words: "`ps` has no column `late`"},
}

func breaksOf(record string) (list []breach) {
	for _, b := range breaks {
		if b.record == record {
			list = append(list, b)
		}
	}
	return list
}

// covers returns a function that reports whether b allows the loss of a fact of this subject.
func (b breach) covers(subject string) func(fact string) bool {
	applies := regexp.MustCompile(b.subject).MatchString(subject)
	facts := regexp.MustCompile(b.fact)
	return func(fact string) bool { return applies && facts.MatchString(fact) }
}

func TestChangelogNamesEachBreak(t *testing.T) {
	_, section, ok := strings.Cut(readFile(t, "../../CHANGELOG.md"), "\n## "+release.Number+"\n")
	if !ok {
		t.Fatalf("CHANGELOG.md has no section %s", release.Number)
	}
	section, _, _ = strings.Cut(section, "\n## ")
	_, steps, _ := strings.Cut(section, "| upgrade step |")
	for _, b := range breaks {
		if b.words == "" || !strings.Contains(steps, b.words) {
			t.Errorf("CHANGELOG.md has no upgrade step to %s with the words %q", release.Number, b.words)
		}
	}
}
