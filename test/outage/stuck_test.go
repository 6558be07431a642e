package outage

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/homeproxy/guest"
	"mosix/internal/feature"
	"mosix/node/api"
	"mosix/node/home"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// stuckInVfork has a thread in clone(CLONE_VFORK), which no tracer can stop until the child is killed.
// Its other thread waits in epoll_wait, and ends the process if that call returns.
const stuckInVfork = `import ctypes, os, select, threading, time
libc, poll = ctypes.CDLL(None), select.epoll()
def vfork():
    if libc.syscall(56, 0x4011, 0, 0, 0, 0) == 0: libc.pause()
    time.sleep(3600)
threading.Thread(target=vfork, daemon=True).start()
libc.epoll_wait(poll.fileno(), ctypes.create_string_buffer(12), 1, -1)
os._exit(1)`

// TestThreadDoesNotStop: a move fails with the thread's name, and the other thread notices nothing.
func TestThreadDoesNotStop(t *testing.T) {
	cluster.Parallel(t)
	_, err := exec.LookPath("python3")
	feature.Unless(t, err)
	c := start(t, byDefault, "stuck", 2, 10*time.Minute)
	out, err := c.Shell("n1", cluster.User1, "python3 -c '"+stuckInVfork+"' > /dev/null 2>&1 & echo $!")
	pid, err2 := strconv.Atoi(out)
	if err != nil || err2 != nil {
		t.Fatalf("%q, %v, %v", out, err, err2)
	}
	var child string
	until(t, c, time.Minute, "it has a child", func() bool {
		child, _ = c.Shell("n1", cluster.User1, fmt.Sprintf("cat /proc/%d/task/*/children", pid))
		return child != ""
	})
	if r, err := c.Migrate("n1", cluster.User1, pid, "n2"); err != nil || r.Result != api.ResultFailed || !strings.Contains(r.Error, "does not stop") {
		t.Fatalf("%+v, %v", r, err)
	}
	if _, err := c.Shell("n1", cluster.User1, "kill -KILL "+child); err != nil {
		t.Fatal(err)
	}
	if r, err := c.Migrate("n1", cluster.User1, pid, "n2"); err != nil || r.Result != api.ResultMoved {
		t.Errorf("after the child's end: %+v, %v", r, err)
	}
}

// startAway starts a command on n1, and moves it to n2.
func startAway(t *testing.T, c *cluster.Cluster, command string) int {
	t.Helper()
	out, err := c.Shell("n1", cluster.User1, command+" > /dev/null 2>&1 & echo $!")
	pid, err2 := strconv.Atoi(out)
	if err != nil || err2 != nil {
		t.Fatalf("%q, %v, %v", out, err, err2)
	}
	until(t, c, time.Minute, "it runs its program", func() bool {
		line, _ := c.Shell("n1", cluster.User1, fmt.Sprintf("cat /proc/%d/comm", pid))
		return strings.HasPrefix(command, line+" ")
	})
	if r, err := c.Migrate("n1", cluster.User1, pid, "n2"); err != nil || r.Result != api.ResultMoved {
		t.Fatalf("%+v, %v", r, err)
	}
	return pid
}

// TestLostCall: the host's agent drops a notification, so the thread can never stop. A signal leads to
// an error in the log, and the move home returns with the reason.
func TestLostCall(t *testing.T) {
	cluster.Parallel(t)
	// Each kill would force a copy, and the guest would soon go home by itself.
	c := start(t, unprotected, "lostcall", 2, 10*time.Minute)
	c.ExpectErrors("its signals wait", "a traced thread does not stop")
	pid := startAway(t, c, "bash -c 'while :; do kill -0 1; done'")
	if err := c.Arm("n2", guest.LosesCall.Name()+" error once"); err != nil {
		t.Fatal(err)
	}
	until(t, c, time.Minute, "the call is lost", func() bool { return c.Hit("n2", guest.LosesCall.Name()) })
	if _, err := c.Shell("n1", cluster.User1, fmt.Sprint("kill ", pid)); err != nil {
		t.Fatal(err)
	}
	if r, err := c.Migrate("n1", cluster.User1, pid, api.ToHome); err != nil || r.Result != api.ResultFailed || !strings.Contains(r.Error, "wchan") {
		t.Errorf("%+v, %v", r, err)
	}
	// If the move was first to trace the thread, the stop for the signal begins only now.
	if _, ok := wait.Until(time.Minute, func() bool { return strings.Contains(agentLog(t, c, "n2"), "its signals wait") }); !ok {
		t.Errorf("the log does not mention the signal:\n%s", agentLog(t, c, "n2"))
	}
}

// TestLostCancel: home drops the Cancel for a call that blocks. The host notices, and the move succeeds.
func TestLostCancel(t *testing.T) {
	cluster.Parallel(t)
	c := start(t, byDefault, "lostcancel", 2, 10*time.Minute)
	c.ExpectErrors("home does not answer a request")
	pid := startAway(t, c, "sleep 3600")
	until(t, c, time.Minute, "the shadow sleeps for its guest", func() bool {
		call, _ := c.Shell("n1", cluster.Root, fmt.Sprintf("cat /proc/%d/syscall", pid))
		return strings.HasPrefix(call, "219 ") || strings.HasPrefix(call, "230 ") // restart_syscall, clock_nanosleep
	})
	if err := c.Arm("n1", home.LosesCancel.Name()+" error"); err != nil {
		t.Fatal(err)
	}
	done := make(chan api.MigrateResult, 1)
	go func() {
		r, _ := c.Migrate("n1", cluster.User1, pid, api.ToHome)
		done <- r
	}()
	until(t, c, time.Minute, "the host notices", func() bool { return strings.Contains(agentLog(t, c, "n2"), "home does not answer a request") })
	if err := c.Disarm("n1"); err != nil {
		t.Fatal(err)
	}
	if r := <-done; r.Result != api.ResultMoved || !runs(t, c, pid) {
		t.Errorf("%+v", r)
	}
}
