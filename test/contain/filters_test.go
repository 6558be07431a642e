package contain

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"mosix/internal/abi"
	"mosix/internal/feature"
	"mosix/lab"
	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/test/cluster"
)

// Return values of a filter.
const (
	fails = 0x50000 | int(syscall.EPERM)
	kills = 0x80000000
	traps = 0x30000
)

// forbid adds a filter. With an argument it applies only to calls that have it as their first.
func (b *box) forbid(nr, action int, first ...int) {
	b.t.Helper()
	b.want(fmt.Sprint("forbid ", nr, action, append(first, -1)[0]), "ok")
}

func (b *box) call(answer string, nr, first int) {
	b.t.Helper()
	b.want(fmt.Sprint("call ", nr, first), answer)
}

func TestFilters(t *testing.T) {
	c := up(t, lab.Options{})
	free := start(t, c)
	free.move("n2")
	free.want("open /etc/passwd", "ok")
	free.want("open /etc/passwd", "ok")

	b := start(t, c)
	b.forbid(syscall.SYS_OPENAT, fails)      // the host has cached the file
	b.forbid(syscall.SYS_SCHED_YIELD, fails) // a guest makes this call itself
	b.forbid(syscall.SYS_GETUID, traps)
	b.forbid(syscall.SYS_MPROTECT, kills, 4096)
	for _, nr := range []int{abi.SysUserfaultfd, syscall.SYS_MODIFY_LDT, abi.SysMemfdCreate} { // a move injects these
		b.forbid(nr, kills)
	}
	b.want("catch 31", "ok")
	b.want("grow 20", "ok")
	check := func() {
		b.want("open /etc/passwd", "EPERM")
		b.call("EPERM", syscall.SYS_SCHED_YIELD, 0)
		b.call("ok", syscall.SYS_MPROTECT, 0)
	}
	b.move("n2")
	check()
	restart(t, c, "n1", "n2")
	check()
	b.isOn("n2")
	b.call("ok", syscall.SYS_GETUID, 0)
	b.want("handled", "handled 1")
	check()
	b.awaitHome()
	b.move("n2")
	b.dies(fmt.Sprint("call ", syscall.SYS_MPROTECT, 4096), 128+int(syscall.SIGSYS))
}

// TestFilterOfAChild: a child of a process that was away has the filter of its parent.
func TestFilterOfAChild(t *testing.T) {
	b := start(t, up(t, lab.Options{}))
	b.forbid(syscall.SYS_GETPPID, fails)
	b.move("n2")
	if got := b.ask("child"); !strings.HasSuffix(got, " of 255") {
		b.fail("the child's getppid has not failed: %q", got)
	}
	b.awaitHome()
}

func TestFilterThatForbidsAMove(t *testing.T) {
	c := up(t, lab.Options{})
	b := start(t, c)
	b.forbid(syscall.SYS_FUTEX, kills)
	b.refused(eligible.Seccomp, "futex")
	b.want("handled", "handled 0")

	// A lab has no systemd. So the process gets the cgroup file of a service, and the agent a mock of systemctl.
	_, err := c.Shell("n1", lab.As{User: "root"}, fmt.Sprintf(`set -e; mount -t tmpfs mock /usr/local/sbin; cd /usr/local/sbin
		echo 1:name=systemd:/system.slice/a.service >cgroup; mount --bind cgroup /proc/%d/cgroup
		printf '# /a.service\n[Service]\nDynamicUser=yes\nSystemCallFilter=~futex\n' >a.service
		printf '#!/bin/sh\ncat /usr/local/sbin/$3' >systemctl; chmod +x systemctl`, b.pid))
	must(t, err)
	b.refused(eligible.Seccomp, "(futex; forbidden by SystemCallFilter=~futex in /a.service)")
	out, err := c.Shell("n1", cluster.User1, fmt.Sprint("mosixctl explain ", b.pid))
	if !strings.Contains(out, "its unit sets a filter with DynamicUser=yes") {
		b.fail("explain does not say why it cannot be saved: %v\n%s", err, out)
	}
}

// TestLocksAllMemory: a host would not lock the new memory of such a process, and a restart would not either.
func TestLocksAllMemory(t *testing.T) {
	c := up(t, lab.Options{})
	b := start(t, c)
	b.call("ok", syscall.SYS_MLOCKALL, syscall.MCL_FUTURE)
	b.refused(eligible.LockedMemory, "MCL_FUTURE")
	if out, err := c.Shell("n1", cluster.User1, fmt.Sprintf("mosixctl checkpoint %d saved 2>&1", b.pid)); err == nil || !strings.Contains(out, "MCL_FUTURE") {
		b.fail("checkpoint: %v\n%s", err, out)
	}
	b.call("ok", syscall.SYS_MUNLOCKALL, 0)
	b.move("n2")
}

// TestRefusalDuringASleep: the kernel would continue the interrupted sleep by a call that the filter forbids.
func TestRefusalDuringASleep(t *testing.T) {
	b := start(t, up(t, lab.Options{}))
	b.forbid(syscall.SYS_RESTART_SYSCALL, kills)
	b.want("sleep 3", "ok")
	b.refused(eligible.Seccomp, "restart_syscall")
	b.want("handled", "ok") // the end of the sleep
}

// TestLateFilter: a guest that installs a filter does so at home, and leaves again with it.
func TestLateFilter(t *testing.T) {
	b := start(t, up(t, lab.Options{}))
	b.move("n2")
	b.forbid(syscall.SYS_SCHED_YIELD, fails)
	b.awaitHome()
	b.move("n2")
	b.call("EPERM", syscall.SYS_SCHED_YIELD, 0)
}

func TestDenyWriteExecute(t *testing.T) {
	b := start(t, up(t, lab.Options{}))
	if got := b.ask("mdwe"); got != "ok" {
		feature.Unless(t, errors.New("PR_SET_MDWE: "+got))
	}
	b.move("n2")
	b.want("work 1", start(t, b.c).ask("work 1"))
	b.move(api.ToHome)
	b.move("n2")
	b.want("executable", "EACCES")
}
