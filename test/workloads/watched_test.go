package workloads

import (
	"strconv"
	"strings"
	"testing"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestMoveIsNoAccess checks that moves do not show as an open or a read of mapped data files.
func TestMoveIsNoAccess(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "watched", Uses: []string{"watched"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "watched", Nodes: 2, Bind: files, Policy: "none"})
	await := func(line string) (out string) {
		t.Helper()
		var err error
		if _, ok := wait.Until(patience, func() bool { out, err = c.Shell("n1", cluster.User1, line); return err == nil }); !ok {
			t.Fatalf("%s: %v: %s", line, err, out)
		}
		return strings.TrimSpace(out)
	}
	await("(" + Program("watched") + "; echo $? > status) > out 2>&1 &")
	pid, err := strconv.Atoi(await("grep . watched.pid"))
	if err != nil {
		t.Fatal(err)
	}
	for _, to := range []string{"n2", api.ToHome, "n2"} {
		if r, err := c.Migrate("n1", cluster.User1, pid, to); err != nil || r.Result != api.ResultMoved {
			t.Fatalf("to %s: %v: %s %v %s", to, err, r.Result, r.Refusals, r.Error)
		}
	}
	if out := await("touch watched.go; grep . status && cat out"); out != "0" {
		t.Errorf("the program has ended with: %s", out)
	}
}
