package workloads

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestStopped moves a stopped process. It must stay stopped on every node, and continue after a
// SIGCONT at home.
func TestStopped(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "stopped", Nodes: 2})
	cmd := c.Command("n1", cluster.User1, "bash", "-c", `while :; do i=$((i+1)); [ $((i%100)) = 0 ] && echo $i > /tmp/count; done`)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Wait() // killed, so the status does not matter
	do := func(line string) string {
		t.Helper()
		out, err := c.Shell("n1", cluster.User1, line)
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		return out
	}
	pid := cmd.PID()
	defer func() { _, _ = c.Shell("n1", cluster.User1, fmt.Sprintf("kill -KILL %d", pid)) }()
	count := func() string { return do("cat /tmp/count") }
	state := func() string { return do(fmt.Sprintf("awk '{print $3}' /proc/%d/stat", pid)) }
	if _, ok := wait.Until(wait.Patience, func() bool { _, err := c.Shell("n1", cluster.User1, "cat /tmp/count"); return err == nil }); !ok {
		t.Fatal("the process does not count")
	}
	move := func(to string) {
		t.Helper()
		if r, err := c.Migrate("n1", cluster.User1, pid, to); err != nil || r.Result != api.ResultMoved {
			t.Fatalf("move it to %s: %v %s %s %v", to, err, r.Result, r.Error, r.Refusals)
		}
	}
	still := func(where string) {
		t.Helper()
		if _, ok := wait.Until(wait.Patience, func() bool { return strings.EqualFold(state(), "T") }); !ok {
			t.Errorf("%s the process is %s, not stopped", where, state())
		}
		was := count()
		time.Sleep(300 * time.Millisecond)
		if now := count(); now != was {
			t.Errorf("%s the process has counted from %s to %s while it was stopped", where, was, now)
		}
	}
	goes := func(where string) {
		t.Helper()
		was := count()
		if _, ok := wait.Until(wait.Patience, func() bool { return count() != was }); !ok {
			t.Fatalf("%s the process did not continue; it is %s", where, state())
		}
	}
	for round := range 3 {
		do(fmt.Sprintf("kill -STOP %d", pid))
		if _, ok := wait.Until(wait.Patience, func() bool { return state() == "T" }); !ok {
			t.Fatalf("the process did not stop: %s", state())
		}
		was := count()
		move("n2")
		if now := count(); now != was {
			t.Errorf("the process has counted from %s to %s during the move", was, now)
		}
		still("away")
		if round == 1 {
			do(fmt.Sprintf("kill -CONT %d", pid))
			goes("continued away")
			do(fmt.Sprintf("kill -STOP %d", pid))
			still("stopped away")
		}
		move(api.ToHome)
		still("home again")
		if round == 2 {
			move("n2")
		}
		do(fmt.Sprintf("kill -CONT %d", pid))
		goes("continued")
	}
}

// TestStoppedWritesNothing stops a guest that does nothing but write. Once home shows it as stopped, its file must rest.
func TestStoppedWritesNothing(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "rests", Nodes: 2})
	out, err := c.Shell("n1", cluster.User1, `cd /tmp; sh -c 'while :; do echo row; done' >rows & job=$!
trap 'kill -KILL $job' EXIT
until [ -s rows ]; do :; done
mosixctl migrate $job n2 >/dev/null || exit
for round in $(seq 40); do
	kill -STOP $job
	until [ "$(ps -o s= -p $job)" = T ]; do :; done
	was=$(wc -c <rows)
	sleep 0.03
	[ "$(wc -c <rows)" = "$was" ] || echo "it has written in round $round"
	kill -CONT $job
	while [ "$(wc -c <rows)" = "$was" ]; do :; done
done
mosixctl ps -o pid=,where= | awk -v job=$job '$1 == job { print $2 }'`)
	if err != nil || out != "n2" {
		t.Errorf("%v: got %q, want only its node", err, out)
	}
}
