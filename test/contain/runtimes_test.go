package contain

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/internal/procfs"
	"mosix/lab"
	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

func TestRings(t *testing.T) {
	b := start(t, up(t, lab.Options{}))
	if got := b.ask("ring"); got != "ok" {
		feature.Unless(t, errors.New("io_uring: "+got))
	}
	b.want("nop", "ok")
	b.move("n2")
	b.want("completed", "completed 1")
	b.isOn("n2")
	must(t, syscall.Kill(b.guest(), syscall.SIGKILL))
	b.want("completed", "completed 1")
	b.move("n2")
	b.want("nop", "ok")
	b.want("completed", "completed 2")
	b.move("n2")
	b.want("pending", "ok")
	b.refused(eligible.IOUring, "in flight")
}

// TestCallsOfLibraries: libnuma and allocators make these calls, and need no move home for them.
func TestCallsOfLibraries(t *testing.T) {
	c := up(t, lab.Options{})
	b := start(t, c)
	b.move("n2")
	b.like(start(t, c), fmt.Sprint("call ", syscall.SYS_GET_MEMPOLICY), fmt.Sprint("call ", syscall.SYS_SET_MEMPOLICY))
	b.isOn("n2")
	if b.like(start(t, c), "huge"); procfs.Default.LacksHugePages() {
		b.isOn("n2")
	}
}

// TestFUSE: a program on FUSE moves. While its server is stopped, only its own move fails.
func TestFUSE(t *testing.T) {
	c := up(t, lab.Options{}, "bindfs")
	_, err := c.Shell("n1", cluster.Root, `mkdir /tmp/real /tmp/served && cp "$(command -v box)" /tmp/real`)
	must(t, err)
	server := c.Command("n1", cluster.Root, "bindfs", "-f", "-o", "allow_other,attr_timeout=0", "/tmp/real", "/tmp/served")
	must(t, server.Start())
	wait.For(t, "the mount", func() bool { _, err := c.Shell("n1", cluster.User1, "test -x /tmp/served/box"); return err == nil })
	b, other := launch(t, c, "/tmp/served/box"), start(t, c)
	b.pid = b.cmd.PID()
	b.move("n2")
	b.like(other, "work 1")
	b.move(api.ToHome)

	must(t, server.Signal(syscall.SIGSTOP))
	defer time.AfterFunc(patience, func() { _ = server.Signal(syscall.SIGCONT) }).Stop() // ends a test that hangs
	failed := make(chan api.MigrateResult)
	go func() { r, _ := c.Migrate("n1", cluster.User1, b.pid, "n2"); failed <- r }()
	other.move("n2")
	if r := <-failed; r.Result == api.ResultMoved || !strings.Contains(r.Error+r.Refusals.String(), "does not answer") {
		t.Errorf("with a stopped server: %+v", r)
	}
	other.move(api.ToHome)
	must(t, server.Signal(syscall.SIGCONT))
	b.move("n2")
	b.like(other, "work 1")
}
