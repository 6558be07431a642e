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

// TestCounters moves a program that counts in a mapped file, as Java does. If another process opens
// the file only for a moment, the program stays away. If it keeps the file open, the program must
// come home, and the reader must see it count.
func TestCounters(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "counters", Uses: []string{"counters"}, Line: "work-counters SECONDS STOP"}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "counters", Nodes: 2, Bind: files, Policy: "none"})
	r, err := Do(Node{Cluster: c, Name: "n1"}, w, "counters", func(pid int) error {
		file := fmt.Sprintf("/tmp/hsperfdata_work%d/%d", user1, pid)
		move := func() (api.MigrateResult, error) { return c.Migrate("n1", cluster.User1, pid, "n2") }
		state := func() string {
			p, err := c.Process("n1", pid)
			if err != nil {
				return err.Error()
			}
			return p.State
		}
		read := func() (string, error) { return c.Shell("n1", cluster.User1, "od -An -tu8 -N8 "+file) }
		mapped := fmt.Sprintf("grep -qF %s /proc/%d/maps", file, pid) // the program prints its PID first
		if _, ok := wait.Until(30*time.Second, func() bool { _, err := c.Shell("n1", cluster.User1, mapped); return err == nil }); !ok {
			return fmt.Errorf("the program has not mapped %s", file)
		}
		if r, err := move(); err != nil || r.Result != api.ResultMoved {
			return fmt.Errorf("the program did not move: %v %v %s", err, r.Refusals, r.Error)
		}
		if _, err := read(); err != nil {
			return err
		}
		time.Sleep(between + time.Second) // longer than the agent waits before it checks for readers
		if s := state(); s != api.ProcessAway {
			return fmt.Errorf("after a process has opened the file for a moment, the program is %s", s)
		}
		if _, err := c.Shell("n1", cluster.User1, "sleep 60 < "+file+" > /dev/null 2>&1 & echo $! > reader"); err != nil {
			return err
		}
		defer func() { _, _ = c.Shell("n1", cluster.User1, "kill $(cat reader)") }()
		if _, ok := wait.Until(30*time.Second, func() bool { return state() == api.ProcessHome }); !ok {
			return fmt.Errorf("the program did not come home while another process reads its counters\n%s", c.Says(pid))
		}
		first, err := read()
		if err != nil {
			return err
		}
		if _, ok := wait.Until(wait.Patience, func() bool { now, err := read(); return err == nil && now != first }); !ok {
			return fmt.Errorf("at home the counters do not change, they stay at %s", first)
		}
		if r, err := move(); err != nil || r.Result != api.ResultRefused || !strings.Contains(r.Refusals.String(), "jstat") {
			return fmt.Errorf("the move was not refused while another process reads the counters: %v %s %v", err, r.Result, r.Refusals)
		}
		return nil
	})
	if err == nil {
		err = w.Check(r)
	}
	if err != nil {
		t.Fatal(err)
	}
}
