package workloads

import (
	"fmt"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"mosix/lab"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestElder checks that a parent at home sees the CPU time that its children have used on another
// node. The child may end there or at home, or be a grandchild.
func TestElder(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "elder", Uses: []string{"elder"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "elder", Nodes: 2, Bind: files, Policy: "none"})
	var says sharedBuffer
	cmd := c.Command("n1", cluster.User1, "work-elder")
	cmd.Stderr = &says
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	var werr error
	go func() { werr = cmd.Wait(); close(ended) }()
	defer func() {
		_ = cmd.Signal(syscall.SIGKILL) // it may have ended
		<-ended
	}()
	told := func(word string) int {
		var m []string
		line := regexp.MustCompile(`(?m)^` + word + ` (\d+)\b`)
		if _, ok := wait.Until(patience, func() bool {
			select {
			case <-ended:
				m = line.FindStringSubmatch(says.String())
				return true
			default:
				m = line.FindStringSubmatch(says.String())
				return m != nil
			}
		}); !ok || m == nil {
			t.Fatalf("the program did not print %s:\n%s", word, says.String())
		}
		n, err := strconv.Atoi(m[1])
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	touch := func(file string, n int) {
		if _, err := c.Shell("n1", cluster.User1, fmt.Sprintf("touch %s%d", file, n)); err != nil {
			t.Fatal(err)
		}
	}
	move := func(pid int, to string) {
		if r, err := c.Migrate("n1", cluster.User1, pid, to); err != nil || r.Result != api.ResultMoved {
			t.Fatalf("%v: %s %v %s", err, r.Result, r.Refusals, r.Error)
		}
	}
	parent := told("pid")
	for n := 1; n <= 4; n++ {
		child := told(fmt.Sprintf("child%d", n))
		move(child, "n2")
		// The parents get their page of counts (decision 0006) after the child has left.
		page := `p=$(awk '{print $4}' /proc/%d/stat); grep -q 'r-xp 00000000 00:00 0 *$' /proc/$p/maps && grep -q 'r-xp 00000000 00:00 0 *$' /proc/%d/maps`
		if _, ok := wait.Until(30*time.Second, func() bool {
			_, err := c.Shell("n1", cluster.Root, fmt.Sprintf(page, child, parent))
			return err == nil
		}); !ok {
			t.Fatalf("the parents of process %d have no page of counts\n%s", child, c.Says(child))
		}
		touch("away", n)
		told(fmt.Sprintf("done%d", n))
		if n == 2 || n == 4 {
			move(child, api.ToHome)
		}
		if n == 3 { // the parent runs at home again, and the agent has not finished that move
			move(parent, "n2")
			point := ferry.AtRun.Name()
			if err := c.Arm("n1", point+" block"); err != nil {
				t.Fatal(err)
			}
			go c.Migrate("n1", cluster.User1, parent, api.ToHome)
			if _, ok := wait.Until(patience, func() bool { return c.Hit("n1", point) }); !ok {
				t.Fatalf("process %d has not come home\n%s", parent, c.Says(parent))
			}
		}
		touch("end", n)
		told(fmt.Sprintf("ended%d", n))
		if err := c.Disarm("n1"); err != nil {
			t.Fatal(err)
		}
	}
	<-ended
	if t.Log(says.String()); werr != nil {
		t.Error(werr)
	}
}
