package queue

import (
	"regexp"
	"strings"
	"testing"
)

func TestDoubtsAboutColumns(t *testing.T) {
	for _, c := range []struct{ colsep, command, table, want string }{
		{",", "fit {1} {2}", "a,1\nb c,2", `^$`},
		{",", "fit {1} {2}", "1,2\n3,", `^$`},
		{",", "fit {1} {2}", "a;b,1\nc;d,2", `^$`},
		{";", "fit {1} {2}", "a;1,5", `^$`},
		{",", "fit", "a\nb", `^$`},
		{",", "fit {1} {2}", "a;1\nb;2", `no column \{2\} in 2 of 2 jobs.*\n.*semicolons.*--colsep ';'$`},
		{",", "fit {1} {2}", "a;1,5\nb;2,5", `^all inputs have semicolons`},
		{",", "fit", "a\t1\nb\t2", `^all inputs have tabs.*--colsep '\\t'$`},
		{`\t`, "fit {2/}", "a  1", `no column \{2\}.*\n.*spaces`},
		{",", "fit {2} {1}", "a,1\nb\nc,3", `in 1 of 3 jobs, first in job 2 \("b"\).*$`},
		{",", "fit", "a,1\n  ", `^input 2 .* only spaces`},
		{",", "fit {1} {2}", "a,1\n,", `^input 2 .* only spaces or separators`},
		{",", "fit {1} {2}", `"a,b",1`, `keeps quotes`},
	} {
		jobs, err := NewJobs([]string{c.command}, [][]string{strings.Split(c.table, "\n")}, Form{Columns: regexp.MustCompile(c.colsep)})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(jobs.Doubts(), "\n"); !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("--colsep %s %q with %q: got %q, want %s", c.colsep, c.command, c.table, got, c.want)
		}
	}
}
