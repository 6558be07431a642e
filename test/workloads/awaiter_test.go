package workloads

import (
	"fmt"
	"strings"
	"testing"
)

// TestTimedWaitGoesHome moves processes to and fro while their timed waits are interrupted and
// continued. None may fail with EINTR. About one move in a hundred finds a thread on its way into
// restart_syscall, so the test needs many.
func TestTimedWaitGoesHome(t *testing.T) {
	const processes, trips = 4, 60
	c := startCaching(t, "awaiter")
	var ns []*namer
	var script strings.Builder
	for range processes {
		n, err := startAnswering(c, "awaiter")
		if err != nil {
			t.Fatal(err)
		}
		n.in.Close()
		ns = append(ns, n)
		fmt.Fprintf(&script, `for i in $(seq %d); do mosixctl migrate %d n2; mosixctl migrate %[2]d home; done 2>&1 | grep -c 'moved from' > moves.%[2]d & `, trips, n.pid)
	}
	shell(t, c, script.String()+"wait; touch enough")
	for _, n := range ns {
		if said, err := n.answer(); err != nil || said != "" {
			t.Errorf("%v, %s", err, said)
		}
		shell(t, c, fmt.Sprintf("cat moves.%d; test $(cat moves.%[1]d) -ge %d", n.pid, trips))
	}
}
