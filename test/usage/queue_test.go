package usage

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestQueue runs jobs that compute until the test lets them end.
func TestQueue(t *testing.T) {
	cluster.Parallel(t)
	need(t, "perl")
	u := userOn(t, cluster.Start(t, lab.Options{Name: "queue", Nodes: 3, CPUs: []float64{0.3}, Policy: "default"}), "n1")
	u.c.ExpectErrors("its host was lost")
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
	// The queue decides how many jobs run. The balancer chooses their nodes, and may give two to one.
	wait.Match(t, `^1 2 3 n. n. n[23]$`, running)
	u.run("touch end2")
	wait.Match(t, `^1 3 4 n. n. n[23]$`, running)

	// Job 2 has ended, but its output waits for job 1.
	u.await("sort started | xargs", `^1 2 3 4`) // the agent can list a job before it opens that file
	u.expect("kill -KILL "+queue+"; "+line, 125, `still runs`)
	u.run("rm started; touch end{1..6}; flock log true")
	u.expect(line+" 2>errors", 1, `^result 1\nresult 2\nresult 3\nresult 4\nresult 5\nresult 6$`)
	u.expect("cat errors; sort started | xargs; ls -d log*", 0, `^mosixctl: job 5 failed with status 1: perl job 5\n1 3 4 5 6\nlog$`)

	term := u.terminal(`mosixctl run -j 1 'echo begun {#}; sleep {}' ::: 1 1000 1000`)
	term.press("", `begun 1 *\n1 of 3 done, 1 running, 0 failed, about \S+ left`)
	u.await("pgrep -x sleep", `^\d+$`) // the shell of job 2 must not stop before its exec
	term.press("\x1a", "")
	u.await("ps -o state= -p $(pgrep -d, -u user1 -x 'sleep|mosixctl')", `^T\nT$`)
	u.run(fmt.Sprint("kill -CONT ", term.cmd.PID()))
	u.await("ps -o state= -C sleep", `^S$`)
	term.press("\x03", `interrupted`)
	u.expect("pgrep -x sleep", 1, "")

	// n2 restarts while it has a job without a copy.
	u.write("jobs", "mkdir once 2>&- && { echo first; exec sleep 1000; }; echo second\nsleep 1001; true\n")
	u.run("{ mosixctl run --protect off -j 2 --joblog hosts --file jobs >out 2>errors; echo $? >>out; } >/dev/null 2>&1 &")
	for node, command := range map[string]string{"n2": "sleep 1000", "n3": "sleep 1001"} {
		pid := u.await("pgrep -xf '"+command+"'", `^\d+$`)
		u.run("mosixctl lock " + pid + " && mosixctl migrate " + pid + " " + node)
		// Until its host has connected, even a process without a copy survives that host.
		wait.Match(t, `n1/`+pid+`/\S+ home .*\{make `, func() string { return u.c.Recording().Last("") })
	}
	_, err := u.c.AgentKill("n2")
	check(t, err)
	check(t, u.c.KillGuests("n2"))
	_, err = u.c.AgentStart("n2")
	check(t, err)
	u.await("cat out", `^second$`)
	u.run("kill $(pgrep -xf 'sleep 1001')")
	u.await("cat out; cut -f 1,2 hosts", `^second\n0\nSeq\tHost\n1\tn1\n2\tn3$`)
	u.expect("cat errors", 0, `job 1 was lost with its host n2, and runs again`)
}
