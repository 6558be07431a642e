package kern

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"mosix/internal/proctext"
)

// ErrNoticeable means that a process or its file server could notice a copy of a descriptor.
var ErrNoticeable = errors.New("closing a copy would flush the file")

// PidfdGetfd copies descriptor fd of the process behind pidfd into this program. Closing any copy
// calls the flush operation of the file: FUSE then ends an upload, and NFS waits for its server. So
// PidfdGetfd returns ErrNoticeable unless the file has no such operation. It finds that out without
// a request to the file system.
//
// A copy keeps the file open, with its locks. Close it before the process learns the result of its
// next call.
func PidfdGetfd(pidfd *os.File, fd int, name string) (*os.File, error) {
	n, err := 0, closesQuietly(pidfd, fd)
	if err == nil {
		n, err = unix.PidfdGetfd(int(pidfd.Fd()), fd, 0)
	}
	if err != nil {
		return nil, fmt.Errorf("pidfd_getfd %d of %s: %w", fd, pidfd.Name(), err)
	}
	return os.NewFile(uintptr(n), name), nil // the kernel has set close-on-exec
}

// DropProcText makes the kernel forget the text that it keeps between two reads of a file in /proc. fd is
// the descriptor of that file in the process behind pidfd. The position stays, and the next read computes a new text.
func DropProcText(pidfd *os.File, fd int) error {
	own, err := unix.PidfdGetfd(int(pidfd.Fd()), fd, 0)
	if err != nil {
		return fmt.Errorf("pidfd_getfd %d of %s: %w", fd, pidfd.Name(), err)
	}
	defer unix.Close(own)
	const beyondEnd = 1 << 30 // seq_file keeps the text only for a read that continues the last one
	if _, err := unix.Pread(own, make([]byte, 1), beyondEnd); err != nil {
		return fmt.Errorf("pread %d of %s: %w", fd, pidfd.Name(), err)
	}
	return nil
}

// Handle opens path with O_PATH, and follows links. That is no open for the file's watchers, and
// breaks no lease. The result serves for fstat and Reopen.
func Handle(path string) (*os.File, error) { return os.OpenFile(path, unix.O_PATH, 0) }

// Reopen opens the file behind f for reading. Reads leave its atime alone if the caller is root or
// its owner.
func Reopen(f *os.File) (*os.File, error) {
	path := fmt.Sprintf("/proc/self/fd/%d", f.Fd())
	if r, err := os.OpenFile(path, unix.O_NOATIME, 0); !errors.Is(err, unix.EPERM) {
		return r, err
	}
	return os.Open(path)
}

// closesQuietly returns nil if closing a copy of descriptor fd of a process has no effect.
func closesQuietly(pidfd *os.File, fd int) error {
	pid, err := pidOf(pidfd)
	if err != nil {
		return err
	}
	path := fmt.Sprintf("/proc/%d/fd/%d", pid, fd)
	var st unix.Statx_t
	err = unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE|unix.STATX_MNT_ID_UNIQUE, &st)
	if err == unix.ENOENT {
		_, err = unix.PidfdGetfd(int(pidfd.Fd()), -1, 0) // ESRCH if the process has ended, otherwise EBADF
	}
	if err != nil {
		return err
	}
	switch st.Mode & unix.S_IFMT {
	case 0, unix.S_IFSOCK, unix.S_IFIFO: // 0: an anonymous inode, such as an eventfd
		return nil
	case unix.S_IFCHR:
		if m := st.Rdev_major; m == 1 || m == 4 || m == 5 || m >= 136 && m <= 143 { // /dev/null and its like, terminals
			return nil
		}
	case unix.S_IFREG, unix.S_IFDIR:
		switch fileSystem(pid, path, &st) {
		case "ext2", "ext3", "ext4", "xfs", "btrfs", "f2fs", "zfs", "tmpfs", "ramfs", "overlay", "squashfs", "erofs":
			return nil
		case "nfs", "nfs4", "cifs", "smb3", "ceph", "9p": // these flush only descriptors that can write
			if link, err := os.Lstat(path); err == nil && link.Mode()&0o200 == 0 {
				return nil
			}
		}
	}
	return ErrNoticeable
}

// pidOf returns the PID of the process behind pidfd.
func pidOf(pidfd *os.File) (int, error) {
	if n, ok := strings.CutPrefix(pidfd.Name(), pidfdPrefix); ok {
		return strconv.Atoi(n)
	}
	return 0, errors.New("the pidfd is not from PidfdOpen")
}

// mountTypes caches the types of file systems by STATX_MNT_ID_UNIQUE (Linux 6.8). The kernel reuses
// all other numbers of a mount.
var mountTypes struct {
	sync.Mutex
	m map[uint64]string
}

// memfdDevice returns the minor device number of all memfds. Their tmpfs is not mounted anywhere.
var memfdDevice = sync.OnceValue(func() uint32 {
	var st unix.Stat_t
	if fd, err := unix.MemfdCreate("", unix.MFD_CLOEXEC); err == nil {
		_ = unix.Fstat(fd, &st) // no file has device 0
		unix.Close(fd)
	}
	return unix.Minor(st.Dev)
})

// ProtocolOf returns the protocol of the socket to which a link in /proc leads, such as TCPv6. It is "" for other files.
func ProtocolOf(path string) string {
	name := make([]byte, 64)
	if n, err := unix.Readlink(path, name); err != nil || !bytes.HasPrefix(name[:n], []byte("socket:")) {
		return ""
	}
	n, _ := unix.Getxattr(path, "system.sockprotoname", name) // -1 if it was closed
	return unix.ByteSliceToString(name[:max(n, 0)])
}

// HasUserAttributes reports whether the file at path has extended attributes of its user.
func HasUserAttributes(path string) bool {
	if n, err := unix.Listxattr(path, nil); err != nil || n == 0 {
		return false
	}
	names := make([]byte, 64<<10)
	n, err := unix.Listxattr(path, names)
	return err == nil && bytes.Contains(names[:n], []byte("user."))
}

// IsMessageQueue reports whether path leads to a POSIX message queue, which stat shows as a regular file.
func IsMessageQueue(path string) bool {
	const mqueueMagic = 0x19800202
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) == nil && fs.Type == mqueueMagic
}

// FileSystemOf returns the type of the file system of the file at path, as the mountinfo of process
// pid names it, or "". It sends no request to that file system.
func FileSystemOf(pid int, path string) string {
	var st unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_MNT_ID_UNIQUE, &st) != nil {
		return ""
	}
	return fileSystem(pid, path, &st)
}

// fileSystem returns the type of the file system of path, as process pid has mounted it, or "". st
// is the result of statx with STATX_MNT_ID_UNIQUE. statfs would ask the file's server.
func fileSystem(pid int, path string, st *unix.Statx_t) string {
	if st.Dev_major == 0 && st.Dev_minor == memfdDevice() {
		return "tmpfs"
	}
	mountTypes.Lock()
	defer mountTypes.Unlock()
	if kind := mountTypes.m[st.Mnt_id]; kind != "" {
		return kind
	}
	f, err := Cached(path)
	if err != nil || f.Inode != st.Ino || f.DevMajor != st.Dev_major || f.DevMinor != st.Dev_minor {
		return ""
	}
	mounts, _ := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", pid)) // empty if the process has ended
	kind, id := "", fmt.Appendf(nil, "%d ", f.Mount)
	for line := range bytes.Lines(mounts) {
		if bytes.HasPrefix(line, id) { // parse no other line: before Linux 6.8 this runs for each call
			if m, err := proctext.ParseMounts(line); err == nil {
				kind = m[0].FSType
			}
		}
	}
	if len(mountTypes.m) >= 1024 || mountTypes.m == nil {
		mountTypes.m = map[uint64]string{}
	}
	if st.Mask&unix.STATX_MNT_ID_UNIQUE != 0 {
		mountTypes.m[st.Mnt_id] = kind
	}
	return kind
}
