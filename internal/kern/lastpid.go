package kern

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// LastPIDPath is the file with the last PID that the PID namespace of its reader or writer has assigned.
const LastPIDPath = "/proc/" + lastPIDName

const lastPIDName = "sys/kernel/ns_last_pid"

// OpenLastPID opens LastPIDPath for writing. Containers mount /proc/sys read-only, because most of it
// affects the whole machine. This file does not, so it is then opened in a detached mount of procfs.
func OpenLastPID() (*os.File, error) {
	f, err := os.OpenFile(LastPIDPath, os.O_WRONLY, 0)
	if !errors.Is(err, unix.EROFS) {
		return f, err
	}
	mount, mountErr := detachedProcfs()
	if mountErr != nil {
		return nil, fmt.Errorf("%w, and procfs cannot be mounted again: %w", err, mountErr)
	}
	defer unix.Close(mount)
	fd, err := unix.Openat(mount, lastPIDName, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: LastPIDPath, Err: err}
	}
	return os.NewFile(uintptr(fd), LastPIDPath), nil
}

// detachedProcfs returns the descriptor of a mount to which no path leads. It needs CAP_SYS_ADMIN.
func detachedProcfs() (int, error) {
	fs, err := unix.Fsopen("proc", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return -1, os.NewSyscallError("fsopen", err)
	}
	defer unix.Close(fs)
	if err := unix.FsconfigCreate(fs); err != nil {
		return -1, os.NewSyscallError("fsconfig", err)
	}
	mount, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC)
	return mount, os.NewSyscallError("fsmount", err)
}
