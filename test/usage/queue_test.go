package usage

import (
	"slices"
	"strings"
	"testing"

	"mosix/internal/lab"
	"mosix/node/api"
	"mosix/test/cluster"
)

// TestQueue runs jobs that compute until the test lets them end.
func TestQueue(t *testing.T) {
	need(t, "perl")
	u := userOn(t, cluster.Start(t, lab.Options{Name: "queue", Nodes: 3, CPUs: []float64{0.3}, Policy: "default"}), "n1")
	u.write("job", `my $n = shift; open(F, ">>started"); print F "$n\n"; close F;
		until (-e "end$n") { for (1..1e6) {} } print "result $n\n"; exit($n == 5)`)
	const line = "mosixctl run --joblog log --resume perl job ::: 1 2 3 4 5 6"
	queue := u.background(line)
	// A command on n1 would count as other work there, so this asks the agent from outside.
	running := func() string {
		var ps api.Processes
		check(t, u.c.Get("n1", "/v1/processes", &ps))
		var words []string
		for _, p := range ps.Processes {
			if n, ok := strings.CutPrefix(p.Command, "perl job "); ok {
				words = append(words, n, string(p.Where))
			}
		}
		slices.Sort(words)
		return strings.Join(words, " ")
	}
	await(t, `^1 2 3 n1 n2 n3$`, running)
	u.run("touch end2")
	await(t, `^1 3 4 n1 n2 n3$`, running)

	// As in a power failure. Job 2 has ended, but its output waits for job 1.
	u.run("kill -KILL " + queue + " $(pgrep -P " + queue + "); rm started; touch end{1..6}")
	u.expect(line+" 2>errors", 1, `^result 1\nresult 2\nresult 3\nresult 4\nresult 5\nresult 6$`)
	u.expect("cat errors; sort started | xargs; ls -d log*", 0, `^mosixctl: job 5 failed with status 1: perl job 5\n1 3 4 5 6\nlog$`)

	term := u.terminal(`mosixctl run -j 1 'echo begun {#}; sleep {}' ::: 1 1000 1000`)
	term.press("", `begun 1 *\n1 of 3 done, 1 running, 0 failed, about \S+ left`)
	term.press("\x03", `interrupted`)
	u.expect("pgrep -x sleep", 1, "")
}
