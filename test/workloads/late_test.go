package workloads

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestLateErrors lowers RLIMIT_FSIZE after home has reported room, so that a write fails which the host
// has answered. The error must reach the next call on that file once, or else the exit status.
// A disk that fills at that moment causes no error, because home has reserved the room.
func TestLateErrors(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "late", Uses: []string{"late"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := lateLab{Cluster: cluster.Start(t, lab.Options{Name: "late", Nodes: 2, Protect: unprotected, Bind: files}), t: t}
	c.ExpectErrors("before it was told that a write had failed")
	_, err := c.Shell("n1", cluster.Root, "cd /tmp && mkdir disk && truncate -s 128M image && "+
		"mkfs.ext4 -q -b 4096 -O ^has_journal image && mount -o loop image disk && chmod 777 disk")
	feature.Unless(t, err)
	comeHome := func(c lateLab, pid int) { c.move(pid, "n1") }
	comeHomeStopped := func(c lateLab, pid int) {
		parent := c.do(cluster.User1, fmt.Sprintf("ps -o ppid= -p %d", pid)) // it would continue its child
		c.do(cluster.User1, fmt.Sprintf("kill -STOP %s; until grep -q '^State:.T' /proc/%[1]s/status; do :; done; kill -STOP %d", parent, pid))
		c.move(pid, "n1")
		if out := c.do(cluster.User1, "rm waits; sleep 0.2; cat result"); out != "" {
			c.t.Errorf("the stopped process has printed %q", out)
		}
		c.do(cluster.User1, fmt.Sprintf("kill -CONT %d %s", pid, parent))
	}
	restart := func(c lateLab, _ int) {
		_, err := c.AgentKill("n1")
		if err == nil {
			_, err = c.AgentStart("n1")
		}
		if err == nil {
			err = c.WaitReady(time.Minute, nil)
		}
		if err != nil {
			c.t.Fatal(err)
		}
	}
	for _, x := range []struct {
		name, steps string
		meanwhile   func(lateLab, int) // called in the step "wait"
		want        string
		event       bool
	}{
		{"full disk", "full fsync close", nil, "fsync=0 close=0 size=8232 status 0", false},
		{"exit_group", "", nil, "status 1", true},
		{"exit", "exit", nil, "status 1", true},
		{"own status", "five", nil, "status 5", true},
		{"killed", "kill", nil, "status 143", true},
		{"last thread", "thread exit", nil, "status 1", true},
		{"dropped", "reader drop", nil, "reader=0 status 1", true},
		{"write", "reader write write", nil, "reader=0 write=27 write=0 status 0", false},
		{"fsync", "fsync fsync close", nil, "fsync=27 fsync=0 close=0 status 0", false},
		{"close", "close close", nil, "close=27 close=9 status 0", false},
		{"reopened", "reopen sendfile fsync", nil, "sendfile=27 fsync=0 status 0", false},
		{"home exit", "home reader", nil, "reader=0 status 1", true},
		{"home last thread", "home thread exit", nil, "status 1", true},
		{"home killed", "home kill", nil, "status 143", true},
		{"home close", "home stop close close", nil, "stopped close=27 close=9 status 0", false},
		{"home threads", "home sleeper thread writev reader fsync", nil, "writev=27 reader=0 fsync=0 status 0", false},
		{"home exec", "home thread exec range", nil, "range=27 status 0", false},
		{"exec", "exec write write", nil, "write=27 write=0 status 0", false},
		{"exec exit", "exec", nil, "status 1", true},
		{"recalled", "wait fdatasync fsync", comeHome, "fdatasync=27 fsync=0 status 0", false},
		{"recalled while stopped", "wait fsync", comeHomeStopped, "fsync=27 status 0", false},
		{"leaves again", "home sleeper fsync wait close", func(c lateLab, pid int) { c.move(pid, "n2") }, "fsync=27 close=0 status 0", false},
		{"agent dies", "wait fsync fsync", restart, "fsync=27 fsync=0 status 0", false},
		{"home agent dies", "home wait", restart, "status 137", false},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := lateLab{c.Cluster, t}
			pid, got := c.run(x.steps, x.meanwhile)
			if got != x.want {
				t.Fatalf("got %q, want %q\n%s", got, x.want, c.Says(pid))
			}
			const file = `"/tmp/disk/out": file too large`
			if x.event {
				wait.For(c.t, "the event", func() bool { return strings.HasSuffix(c.event(cluster.User1, pid), file) })
				if e := c.event(lab.As{User: "user2"}, pid); e == "" || strings.Contains(e, "/tmp/disk") {
					t.Errorf("another user sees the event %q", e)
				}
			} else if e := c.event(cluster.User1, pid); e != "" {
				t.Errorf("needless event %q", e)
			}
		})
	}
}

type lateLab struct {
	*cluster.Cluster
	t *testing.T
}

// run runs the program late on n2, and returns its output. It starts again if its parent has not acted
// between home's report of room and the last write.
func (c lateLab) run(steps string, meanwhile func(lateLab, int)) (pid int, out string) {
	const tries = 8
	for try := range tries {
		c.do(cluster.User1, fmt.Sprintf("rm -f waits result; %s /tmp/disk %s > result 2>&1 &", Program("late"), steps))
		waitsOrEnds := func() bool {
			out = c.do(cluster.User1, "cat result")
			n, err := strconv.Atoi(c.do(cluster.User1, "cat waits 2> /dev/null || true"))
			if err == nil {
				pid = n
			}
			return err == nil || strings.Contains(out, "status")
		}
		wait.For(c.t, "the start", waitsOrEnds)
		c.move(pid, "n2")
		c.do(cluster.User1, "rm waits")
		wait.For(c.t, "the last write", waitsOrEnds)
		if !strings.Contains(out, "status") {
			meanwhile(c, pid)
			c.do(cluster.User1, "rm -f waits")
			wait.For(c.t, "the end", waitsOrEnds)
		}
		if !strings.HasSuffix(out, "status 77") {
			return pid, out
		}
		c.t.Logf("try %d: the error was not late", try+1)
	}
	c.t.Fatalf("no late error in %d tries", tries)
	return 0, ""
}

func (c lateLab) do(as lab.As, line string) string {
	c.t.Helper()
	out, err := c.Shell("n1", as, line)
	if err != nil {
		c.t.Fatalf("%s: %v: %s", line, err, out)
	}
	return out
}

func (c lateLab) move(pid int, to string) {
	c.t.Helper()
	if r, err := c.Migrate("n1", cluster.User1, pid, to); err != nil || r.Result != api.ResultMoved {
		c.t.Fatalf("%v: %s %v %s", err, r.Result, r.Refusals, r.Error)
	}
}

// event returns the text of the event about a late error of process pid, or "".
func (c lateLab) event(as lab.As, pid int) string {
	var all api.Events
	if err := c.Mosixctl("n1", as, &all, "events"); err != nil {
		c.t.Fatal(err)
	}
	for _, e := range all.Events {
		if e.Kind == api.EventWrite && int(e.PID) == pid {
			return e.Text
		}
	}
	return ""
}
