package checkpoint

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"mosix/internal/procfs"
	"mosix/test/wait"
)

const headless = "headless"

func init() { // on the first thread
	if os.Args[0] == headless {
		_, _, _ = syscall.Syscall(syscall.SYS_EXIT, 0, 0, 0) // does not return
	}
}

// The first thread is also a zombie for a moment when another one calls execve, as in mosixctl run.
func TestRunsWithoutItsFirstThread(t *testing.T) {
	c := &exec.Cmd{Path: "/proc/self/exe", Args: []string{headless}}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = c.Process.Kill(), c.Wait() }() // it ends by the signal
	wait.For(t, "the first thread ends", func() bool { return must(procfs.Default.Stat(c.Process.Pid)).State == 'Z' })
	if !InstanceOf(c.Process.Pid).Runs() {
		t.Error("a process with living threads counts as ended")
	}
}
