package sim

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/test/clitest"
)

var mosixctl = clitest.Commands(Commands).Run

func TestSim(t *testing.T) {
	run := func(args ...string) (out, said string, status int) {
		status, out, said = mosixctl("", 0, append([]string{"sim"}, args...)...)
		return out, said, status
	}
	for _, x := range []struct {
		args []string
		want string
	}{
		{[]string{"--nodes", "0"}, "--nodes 0"}, {[]string{"--rho", "0"}, "--rho 0"}, {[]string{"--rho", "1"}, "rho = 1"}, {[]string{"--policy", "best"}, `"best" is not known`},
		{[]string{"--lifetime", "exp:-1"}, "--lifetime"}, {[]string{"--lifetime", "file:/nonexistent"}, "/nonexistent"}, {[]string{"--memory", "fixed:1XB"}, "--memory"},
		{[]string{"--speeds", "1,x"}, `"x" is not a number`}, {[]string{"--memories", "0"}, "memories"}, {[]string{"--bandwidth", "much"}, "--bandwidth"}, {[]string{"64"}, "takes no arguments"},
	} {
		if _, said, status := run(x.args...); status != console.ExitUsage || !strings.Contains(said, x.want) {
			t.Errorf("sim %v: status %d, %q; want %d and %q", x.args, status, said, console.ExitUsage, x.want)
		}
	}
	args := []string{"--nodes", "8", "--jobs", "400", "--policy", "none,default,jsq", "--seed", "1,2"}
	out, said, status := run(args...)
	if status != 0 || strings.Count(out, "\n") != 7 || !strings.HasPrefix(out, "POLICY") {
		t.Errorf("status %d, %s\n%s", status, said, out)
	}
	var r simReport
	first, _, _ := run(append(args, "--json")...)
	if err := json.Unmarshal([]byte(first), &r); err != nil || len(r.Results) != 6 || r.Results[1].Policy != "default" || r.Results[3].Seed != 2 || r.Results[0].Jobs != 340 {
		t.Errorf("%v: %s", err, first)
	}
	if again, _, _ := run(append(args, "--json")...); again != first {
		t.Errorf("the same seeds give\n%s\nand\n%s", first, again)
	}
}

// A long run prints its progress.
func TestSimProgress(t *testing.T) {
	var said strings.Builder
	p := simProgress{to: &said, begin: time.Now(), last: time.Now(), ended: make([]int, 2), all: 200}
	p.note(0, 10)
	if said.Len() > 0 {
		t.Errorf("said %q at once", said.String())
	}
	p.last = p.last.Add(-simNewsEvery)
	p.note(1, 30)
	p.note(1, 31)
	if want := "   0 s  40 of 200 jobs have ended\n"; said.String() != want {
		t.Errorf("said %q, want %q once", said.String(), want)
	}
}
