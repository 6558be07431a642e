package workloads

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestSimplerProcessor moves a program to a processor that lacks instructions which the program may
// use. When the program executes one, it must come home, where the instruction or the program's own
// SIGILL handler runs. It must also come home before it blocks SIGILL. But a thread that blocks all
// signals must not keep the process at home.
func TestSimplerProcessor(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "illegal", Uses: []string{"illegal"}, Line: "work-illegal SECONDS STOP"}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "simpler", Nodes: 2, Bind: files, Policy: "none", Configure: mixed})
	if err := c.Arm("n2", "processor-without-rdrand error"); err != nil {
		t.Fatal(err)
	}
	time.Sleep(11 * time.Second) // nodes keep an answer for 10 s
	move := func(pid int, want string) error {
		r, err := c.Migrate("n1", cluster.User1, pid, "n2")
		if err == nil && r.Result != want {
			err = fmt.Errorf("the move ended with %q: %v %s", r.Result, r.Refusals, r.Error)
		}
		return err
	}
	home := func(pid int, after string) error {
		if _, ok := wait.Until(30*time.Second, func() bool {
			p, err := c.Process("n1", pid)
			return err == nil && p.State == api.ProcessHome
		}); !ok {
			return fmt.Errorf("the program is not home after %s\n%s", after, c.Says(pid))
		}
		return nil
	}
	// awaitMask waits until the main thread blocks SIGILL, or does not. SIGILL is the bit 0x8 of SigBlk.
	awaitMask := func(pid int, blocked bool) error {
		digit := "[0-7]"
		if blocked {
			digit = "[89a-f]"
		}
		line := fmt.Sprintf("grep -q '^SigBlk:.*%s$' /proc/%d/status", digit, pid)
		if _, ok := wait.Until(30*time.Second, func() bool { _, err := c.Shell("n1", cluster.User1, line); return err == nil }); !ok {
			return fmt.Errorf("SigBlk of the program does not end with %s\n%s", digit, c.Says(pid))
		}
		return nil
	}
	r, err := Do(Node{Cluster: c, Name: "n1"}, w, "simpler", func(pid int) error {
		for i := range 2 {
			if err := move(pid, api.ResultMoved); err != nil {
				return err
			}
			time.Sleep(between) // in this time the program reads its SIGILL handler
			if p, err := c.Process("n1", pid); err != nil || p.State != api.ProcessAway {
				return fmt.Errorf("the program did not stay away, although it has executed no such instruction: %+v, %v", p, err)
			}
			sig, what := syscall.SIGUSR1, "an illegal instruction"
			if i == 1 {
				sig, what = syscall.SIGUSR2, "blocking SIGILL"
			}
			if _, err := c.Shell("n1", cluster.User1, fmt.Sprintf("kill -%d %d", sig, pid)); err != nil {
				return err
			}
			if err := home(pid, what); err != nil {
				return err
			}
		}
		if err := awaitMask(pid, true); err != nil {
			return err
		}
		r, err := c.Migrate("n1", cluster.User1, pid, "n2")
		if err != nil || r.Result != api.ResultRefused || !strings.Contains(r.Refusals.String(), "SIGILL") {
			return fmt.Errorf("a move with SIGILL blocked: %s %v, %v", r.Result, r.Refusals, err)
		}
		if _, err := c.Shell("n1", cluster.User1, fmt.Sprintf("kill -%d %d", syscall.SIGUSR2, pid)); err != nil {
			return err
		}
		if err := awaitMask(pid, false); err != nil {
			return err
		}
		return move(pid, api.ResultMoved)
	})
	if err == nil {
		err = w.Check(r)
	}
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(r.Out), "met 1\n") {
		t.Errorf("the program printed %q", r.Out)
	}
}
