package workloads

import (
	"fmt"
	"strings"
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/soak"
)

// TestExecOnTheMove tries to move a process with threads that calls execve all the time. The moves
// may fail, but they must end, and the process must go on.
func TestExecOnTheMove(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "reexec", Uses: []string{"reexec"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "reexec", Nodes: 2, Bind: files})
	out, err := c.Shell("n1", cluster.User1, fmt.Sprintf(`%s stop >result 2>&1 & pid=$!
		for i in $(seq %d); do
			timeout 60 mosixctl migrate $pid n2 >>moves 2>&1
			[ $? != 124 ] || { echo "move $i hangs"; exit; }
		done
		touch stop
		timeout 60 tail -s 0.05 --pid $pid -f /dev/null && wait $pid
		echo "status $?: $(cat result)"`, Program("reexec"), soak.Size(60, 400)))
	moves, _ := c.Shell("n1", cluster.User1, "sed -E 's,[0-9a-f]*[0-9][0-9a-f]*,N,g' moves | sort | uniq -c") // only for the log
	if t.Log("the moves:\n", moves); err != nil || strings.TrimSpace(out) != "status 0: good" {
		t.Errorf("%q, %v", out, err)
	}
}
