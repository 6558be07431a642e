package history

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"mosix/internal/id"
	"mosix/node/api"
)

var noon = time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)

func process(pid int) id.Process { return id.Process{Home: "n1", PID: id.HomePID(pid), Start: 7} }

func TestLimits(t *testing.T) {
	t.Parallel()
	var l Log
	away := api.Move{Home: "n1", From: "n1", To: "n2", Cause: api.CauseCommand, Result: api.ResultMoved}
	j := l.Begin(process(1), 0, "ann", "x"+strings.Repeat("ä", 1000))
	j.Note(noon, "first", "")
	for range 100 {
		j.Moved(noon, away)
	}
	if len(j.Steps) != mostSteps || j.Omitted != 101-mostSteps || j.Steps[0].Summary != "first" || j.Moves != 100 || len(j.Command) > mostText+3 || !utf8.ValidString(j.Command) {
		t.Errorf("%+v", j)
	}
	end := func(from, to int, moved bool) {
		for pid := from; pid < to; pid++ {
			if j := l.Begin(process(pid), 0, "ann", "cc"); moved {
				j.Moved(noon, away)
			}
			l.End(noon.Add(time.Duration(pid)*time.Second), process(pid), Ending{})
		}
	}
	end(2, 3, true)
	end(3, 1500, false)
	if len(l.Jobs) != mostEnded+1 || l.Latest(2) == nil || l.Latest(3) != nil {
		t.Errorf("%d jobs; children must displace only each other", len(l.Jobs))
	}
	end(1500, 2600, true)
	if len(l.Jobs) != mostEnded+1 || l.Latest(1) == nil || l.Latest(2) != nil || l.Latest(2599) == nil {
		t.Errorf("%d jobs; the running one and the latest must stay", len(l.Jobs))
	}
}

func TestEndsAndLosses(t *testing.T) {
	t.Parallel()
	var l Log
	for i, tc := range []struct {
		Ending
		want string
	}{
		{Ending{}, "It ended on n2. The agent did not learn its exit status."},
		{Ending{Known: true, Status: 3 << 8}, "It ended on n2 with status 3."},
		{Ending{Known: true, Status: 0x8b, Signal: "SIGSEGV"}, "It was ended on n2 by signal 11 (SIGSEGV)."},
		{Ending{Lost: "n2 is gone"}, "It was lost, because it had no copy at home: n2 is gone."},
	} {
		l.Begin(process(5), 0, "ann", "secret").Where = "n2" // the same PID again
		l.End(noon, process(5), tc.Ending)
		l.End(noon, process(5), Ending{Known: true})
		if got := l.Latest(5).End.Summary; got != tc.want || len(l.Jobs) != i+1 {
			t.Errorf("%d jobs: %q, want %q", len(l.Jobs), got, tc.want)
		}
	}
	if ws := l.Warnings(noon.Add(time.Hour)); len(ws) != 1 || ws[0].Text != "Process 5 of ann was lost on n2 (Tue 12:00). mosixctl explain 5 says why." {
		t.Errorf("%+v", ws)
	}
	if ws := l.Warnings(noon.Add(25 * time.Hour)); ws != nil {
		t.Errorf("a day later: %+v", ws)
	}
}

// TestNoArithmetic takes the reasons from the balancer's transcripts, so it notices new wording there.
func TestNoArithmetic(t *testing.T) {
	t.Parallel()
	files, _ := filepath.Glob("../../balancer/testdata/*.txt") // fails only for a bad pattern
	reason := regexp.MustCompile(`(\S+ stays: |no process would run|heavy processes).*`)
	sums := regexp.MustCompile(`slowdown| x | = |cost is|heavy`)
	seen := 0
	for _, name := range files {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(b)) {
			if _, why, _ := strings.Cut(line, ": "); reason.MatchString(why) {
				if seen++; sums.MatchString(NoMove(strings.TrimSpace(why))) {
					t.Errorf("%s: %s", name, NoMove(why))
				}
			}
		}
	}
	if seen < 20 {
		t.Errorf("found only %d reasons", seen)
	}
}
