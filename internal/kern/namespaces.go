package kern

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// UserNSOwner returns the UID of the creator of the outermost user namespace of process pid below the
// caller's. ok is false if the process is in the caller's namespace, or has ended.
func UserNSOwner(pid int) (uid uint32, ok bool) {
	var own, its unix.Stat_t
	fd, err := unix.Open(fmt.Sprintf("/proc/%d/ns/user", pid), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	for err == nil {
		if unix.Fstat(fd, &its) != nil || unix.Stat("/proc/self/ns/user", &own) != nil || its.Ino == own.Ino {
			unix.Close(fd)
			return uid, ok && its.Ino == own.Ino
		}
		below := fd
		if uid, err = unix.IoctlGetUint32(below, unix.NS_GET_OWNER_UID); err == nil {
			fd, err = unix.IoctlRetInt(below, unix.NS_GET_PARENT)
		}
		unix.Close(below)
		ok = true
	}
	return 0, false
}

// InPIDNamespace calls f on a thread whose children start in the PID namespace of process pid.
func InPIDNamespace(pid int, f func() error) error {
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/pid", pid))
	if err != nil {
		return err
	}
	defer ns.Close()
	OnDyingThread(func() {
		if err = os.NewSyscallError("setns", unix.Setns(int(ns.Fd()), unix.CLONE_NEWPID)); err == nil {
			err = f()
		}
	})
	return err
}
