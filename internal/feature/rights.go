package feature

import (
	"fmt"
	"os"
	"slices"
	"syscall"

	"mosix/internal/cgroup"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// The rights that tests ask for. Root has them all, but a container can forbid each. They are not
// in All, and have no Bit.
var (
	OtherUsers  = &Probe{Name: "the right to act as another user", fn: otherUsers}
	TraceOthers = &Probe{Name: "the right to trace other users (CAP_SYS_PTRACE)", fn: traceOthers}
	Priorities  = &Probe{Name: "the right to raise priorities (CAP_SYS_NICE)", fn: priorities}
	Mounts      = &Probe{Name: "the right to mount (CAP_SYS_ADMIN)", fn: mounts}
	Networks    = &Probe{Name: "the right to make networks (CAP_SYS_ADMIN, CAP_NET_ADMIN)", fn: networks}
	Cgroups     = &Probe{Name: "the right to make cgroups", fn: cgroups}
)

// Unfiltered is for tests that inject calls into their children. A tracer with a seccomp filter cannot
// read or suspend the filter that they inherit.
var Unfiltered = &Probe{Name: "a process without a seccomp filter", fn: unfiltered}

func unfiltered() error {
	st, err := procfs.Default.Status(os.Getpid())
	if err == nil && st.Seccomp != 0 {
		return syscall.EPERM
	}
	return err
}

// isRight reports whether p is a feature that ordinary users lack.
func isRight(p *Probe) bool {
	return slices.Contains([]*Probe{Root, MapFiles, OtherUsers, TraceOthers, Priorities, Mounts, Networks, Cgroups}, p)
}

// withOtherUser runs fn with a child that belongs to another user.
func withOtherUser(fn func(c *child) error) error {
	const uid = 64321
	return withChild(func(c *child) error {
		if _, err := c.call(syscall.SYS_SETRESUID, uid, uid, uid); err != nil {
			return fmt.Errorf("setresuid: %w", err)
		}
		return fn(c)
	})
}

func otherUsers() error {
	return withOtherUser(func(*child) error { return nil })
}

func traceOthers() error {
	return withOtherUser(func(c *child) error {
		_, err := os.Readlink(procfs.Default.Path(c.pid, "exe"))
		return err
	})
}

func priorities() error {
	return withChild(func(c *child) error { return syscall.Setpriority(syscall.PRIO_PROCESS, c.pid, -20) })
}

func mounts() error {
	return inNamespace(syscall.CLONE_NEWNS, func() error {
		return syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, "")
	})
}

func networks() error {
	return inNamespace(syscall.CLONE_NEWNET, func() error {
		fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer syscall.Close(fd)
		return syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_DEBUG, 1) // needs CAP_NET_ADMIN
	})
}

// inNamespace runs fn on a thread that has a new namespace of this kind.
func inNamespace(kind int, fn func() error) (err error) {
	kern.OnDyingThread(func() {
		err = syscall.Unshare(kind)
		if err == nil {
			err = fn()
		}
	})
	return err
}

func cgroups() error {
	all, err := cgroup.Find()
	if err != nil {
		return err
	}
	cpu, ok := all["cpu"]
	if !ok {
		return missing("no cgroup hierarchy with the cpu controller is mounted")
	}
	const writable = 2 // W_OK
	return syscall.Access(cpu.Path, writable)
}
