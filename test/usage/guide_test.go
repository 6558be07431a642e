package usage

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"mosix/test/cluster"
)

// fencedBlock matches a block of Markdown. Its groups are the language, a further word, and the text.
var fencedBlock = regexp.MustCompile("(?ms)^```(\\w*) ?(\\S*)\n(.*?)^```$")

// TestGuide follows docs/guide.md as a user. The first line of each fenced block says what to do with it:
//
//	python NAME     save it as the file NAME; likewise make NAME
//	console         run each line that begins with "$ ", and compare all its output
//	console varies  the same, but compare only the titles of tables
//
// With -v it prints the output, from which the guide and README can be renewed.
func TestGuide(t *testing.T) {
	cluster.Parallel(t)
	need(t, "make", "g++", "python3")
	u := userOn(t, startFour(t, 0.4), "n1")
	for _, block := range fencedBlock.FindAllStringSubmatch(readSource(t, "docs/guide.md"), -1) {
		language, word, text := block[1], block[2], block[3]
		switch language {
		case "make", "python":
			u.write(word, text)
		case "console":
			u.replay(text, word == "varies")
		default:
			t.Fatalf("the guide has a block that this test cannot follow:\n%s", block[0])
		}
	}
	if len(departures(t, u.c)) == 0 {
		t.Error("no process of the guide has left its home")
	}
}

// replay runs the commands of a transcript, each in a new shell. Each must succeed and print what the transcript shows.
func (l login) replay(transcript string, varies bool) {
	for _, step := range strings.Split("\n"+transcript, "\n$ ")[1:] {
		command, shown, _ := strings.Cut(step, "\n")
		got, want := l.enter(command), strings.TrimRight(shown, "\n")
		l.t.Logf("\n$ %s\n%s", command, got)
		if varies {
			got, want = tableTitles(got), tableTitles(want)
		}
		if got != want {
			l.t.Errorf("%s prints\n%s\nbut the guide shows\n%s", command, got, want)
		}
	}
}

// enter is like run, but acts as a prompt does: only the last command of the line must succeed, and
// the output keeps its indentation.
func (l login) enter(line string) string {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	out, err := l.c.CommandContext(ctx, l.node, l.as, "bash", "-c", line).CombinedOutput()
	if err != nil {
		l.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return strings.TrimRight(string(out), "\n")
}

var titleLine = regexp.MustCompile(`(?m)^ *[A-Z]+ +[A-Z]+\b`)

// tableTitles returns the first two titles of the first table in out. Further columns and tables depend on what has moved.
func tableTitles(out string) string {
	return strings.Join(strings.Fields(titleLine.FindString(out)), " ")
}
