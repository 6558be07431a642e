package workloads

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestWritesOutliveTheAgent runs a guest that makes small writes, which its host's agent answers
// before home has them. The agent is killed again and again. No write may be lost, repeated or out
// of order.
func TestWritesOutliveTheAgent(t *testing.T) {
	t.Parallel()
	const check = `awk '$0+0 != n++ { print "line", n, "is", $0; bad = 1; exit } END { if (!bad) print "right", n }'`
	writer := Program("pieces") + " 1 stop > pieces 2> /dev/null & echo $!"
	t.Run("pipe", func(t *testing.T) {
		writesOutliveTheAgent(t, "mkfifo pieces; "+check+" < pieces > result 2> /dev/null & "+writer)
	})
	t.Run("file", func(t *testing.T) {
		writesOutliveTheAgent(t, "touch result; "+writer+"; (tail --pid=$! -f /dev/null; "+check+" < pieces > result) > /dev/null 2>&1 &")
	})
}

// writesOutliveTheAgent runs the command start, which prints the PID of the writer.
func writesOutliveTheAgent(t *testing.T, start string) {
	cluster.Parallel(t)
	w := Workload{Name: "pieces", Uses: []string{"pieces"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	// The next agent must serve the guest. A protected one may continue from its copy instead.
	c := cluster.Start(t, lab.Options{Name: "pieces", Nodes: 2, Protect: unprotected, Bind: files})
	do := func(line string) string {
		t.Helper()
		out, err := c.Shell("n1", cluster.User1, line)
		if err != nil {
			t.Fatalf("%s: %v: %s", line, err, out)
		}
		return strings.TrimSpace(out)
	}
	pid, err := strconv.Atoi(do(start))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = c.Shell("n1", cluster.User1, fmt.Sprintf("touch stop; kill -KILL %d", pid)) }()
	if r, err := c.Migrate("n1", cluster.User1, pid, "n2"); err != nil || r.Result != api.ResultMoved {
		t.Fatalf("%v: %s %v %s", err, r.Result, r.Refusals, r.Error)
	}
	for range 8 {
		time.Sleep(300 * time.Millisecond) // until the program writes
		if _, err := c.AgentKill("n2"); err != nil {
			t.Fatal(err)
		}
		if _, err := c.AgentStart("n2"); err != nil {
			t.Fatal(err)
		}
		if _, ok := wait.Until(30*time.Second, func() bool {
			var st api.Status
			if c.Mosixctl("n2", cluster.User1, &st, "status") != nil {
				return false
			}
			n := nodeOf(st, "n2") // nil until the agent has joined the cluster
			return n != nil && n.Guests == 1
		}); !ok {
			t.Fatalf("the new agent does not list the guest\n%s", c.Says(pid))
		}
	}
	do("touch stop")
	if _, ok := wait.Until(30*time.Second, func() bool { return do("cat result") != "" }); !ok {
		t.Fatalf("the program does not end\n%s", c.Says(pid))
	}
	if out := do("cat result"); !strings.HasPrefix(out, "right ") {
		t.Errorf("wrong output: %s", out)
	} else {
		t.Log(out)
	}
}
