package workloads

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// startScatter starts testdata/c/scatter.c and moves it to n2.
func startScatter(t *testing.T, c *cluster.Cluster, args string) (pid int) {
	t.Helper()
	out, err := c.Shell("n1", cluster.User1, fmt.Sprintf("%s %s > result 2>&1 & echo $!", Program("scatter"), args))
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if pid, err = strconv.Atoi(strings.TrimSpace(out)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = c.Shell("n1", cluster.User1, fmt.Sprintf("kill -KILL %d", pid)) })
	if r, err := c.Migrate("n1", cluster.User1, pid, "n2"); err != nil || r.Result != api.ResultMoved {
		t.Fatalf("%v: %s %v %s", err, r.Result, r.Refusals, r.Error)
	}
	return pid
}

// awaitResult creates a file for which the program waits, and returns what the program prints.
func awaitResult(t *testing.T, c *cluster.Cluster, file string) (said string) {
	t.Helper()
	if _, err := c.Shell("n1", cluster.User1, "touch "+file); err != nil {
		t.Fatal(err)
	}
	if _, ok := wait.Until(60*time.Second, func() bool {
		said, _ = c.Shell("n1", cluster.User1, "cat result")
		return said != ""
	}); !ok {
		t.Fatal("the program does not end")
	}
	return said
}

// TestScatteredWrites lets a guest with several threads write to scattered places of two files, while
// both agents are killed and the connection breaks. In the end it goes home while it is stopped. The files
// must have all that was written.
func TestScatteredWrites(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "scatter", Uses: []string{"scatter"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	// The next agent must serve the guest. A protected one may continue from its copy instead.
	c := cluster.Start(t, lab.Options{Name: "scatter", Nodes: 2, Protect: unprotected, Bind: files})
	pid := startScatter(t, c, ". stop")
	for i := range 8 {
		time.Sleep(300 * time.Millisecond) // until the program writes
		if i%4 == 3 {
			if err := c.Link("n1", "n2", true); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			if err := c.Link("n1", "n2", false); err != nil {
				t.Fatal(err)
			}
		} else if err := restart(c, []id.Node{"n2", "n2", "n1"}[i%4]); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Shell("n1", cluster.User1, fmt.Sprintf("kill -STOP %d", pid)); err != nil {
		t.Fatal(err)
	}
	if r, err := c.Migrate("n1", cluster.User1, pid, api.ToHome); err != nil || r.Result != api.ResultMoved {
		t.Errorf("%v: %s %v %s", err, r.Result, r.Refusals, r.Error)
	}
	if _, err := c.Shell("n1", cluster.User1, fmt.Sprintf("kill -CONT %d", pid)); err != nil {
		t.Fatal(err)
	}
	if said := awaitResult(t, c, "stop"); !strings.HasPrefix(said, "right ") {
		t.Errorf("the program says %q", said)
	} else {
		t.Log(said)
	}
}

// TestScatteredWritesFillTheDisk: a guest must learn that its home has no room for its writes.
func TestScatteredWritesFillTheDisk(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "scatter", Uses: []string{"scatter"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "full", Nodes: 2, Bind: files})
	if out, err := c.Shell("n1", cluster.Root, "mkdir -m 777 /tmp/small && mount -t tmpfs -o size=4m,mode=777 tmpfs /tmp/small"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	startScatter(t, c, "/tmp/small full")
	if said := awaitResult(t, c, "begin"); strings.TrimSpace(said) != "pwrite fails: No space left on device" {
		t.Errorf("the program says %q", said)
	}
}
