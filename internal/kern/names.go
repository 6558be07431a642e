package kern

import (
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// ErrMount says that a name is a mount point.
var ErrMount = unix.EXDEV

// OpenName opens name in the directory dir with O_PATH, and does not follow a symbolic link. For a
// mount point it returns ErrMount, unless mounts is true. So a dead file server cannot block the
// caller.
func OpenName(dir *os.File, name string, mounts bool) (*os.File, error) {
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_NOFOLLOW | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_XDEV}
	if mounts {
		how.Resolve = 0
	}
	fd, err := unix.Openat2(int(dir.Fd()), name, &how)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

// OpenPath opens path with O_PATH, and does not follow a symbolic link in the last component.
func OpenPath(path string) (*os.File, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), path), nil
}

// OpenCached opens path with O_PATH. start is the root for an absolute path, and the working directory for
// another. It fails with EAGAIN if it would have to ask a file system, so no file server can block the caller.
func OpenCached(start, path string, follows bool) (*os.File, error) {
	const resolveCached = 0x20
	dir, err := unix.Open(start, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: resolveCached | unix.RESOLVE_NO_MAGICLINKS}
	if filepath.IsAbs(path) {
		how.Resolve |= unix.RESOLVE_IN_ROOT
	}
	if !follows {
		how.Flags |= unix.O_NOFOLLOW
	}
	fd, err := unix.Openat2(dir, path, &how)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), path), nil
}

// LinkText returns the content of the symbolic link behind f.
func LinkText(f *os.File) (string, error) { return LinkIn(f, "") }

// LinkIn returns the content of the symbolic link name in the directory dir.
func LinkIn(dir *os.File, name string) (string, error) {
	var b [unix.PathMax]byte
	n, err := unix.Readlinkat(int(dir.Fd()), name, b[:])
	if err != nil {
		return "", err
	}
	return string(b[:n]), nil
}

// Object identifies an open file by its device, its inode and the mount through which it was
// opened.
type Object struct {
	Dev, Inode, Mount uint64
	Mode              uint32
}

// ObjectOf returns the identity of the object behind f.
func ObjectOf(f *os.File) (Object, error) {
	var st unix.Statx_t
	err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_BASIC_STATS|unix.STATX_MNT_ID, &st)
	return Object{unix.Mkdev(st.Dev_major, st.Dev_minor), st.Ino, st.Mnt_id, uint32(st.Mode)}, err
}

// FillsHoles reports whether a file is sparse and on tmpfs, where a read through a mapping fills the holes.
// kind is the type of its file system.
func FillsHoles(kind int64, st *syscall.Stat_t) bool {
	return kind == unix.TMPFS_MAGIC && IsSparse(st)
}

// IsSparse reports whether a file has fewer blocks than its size needs.
func IsSparse(st *syscall.Stat_t) bool { return st.Blocks*512 < st.Size }

// Mount options in the flags that FSOf returns.
const (
	FSReadOnly = 0x1
	FSNoAtime  = 0x400
	FSRelAtime = 0x1000
)

// FSOf returns the type of the file system behind f, and its mount options.
func FSOf(f *os.File) (kind, flags int64, err error) {
	var st unix.Statfs_t
	err = unix.Fstatfs(int(f.Fd()), &st)
	return st.Type, st.Flags, err
}

// SameDirectory reports whether processes a and b share their working directory and root.
func SameDirectory(a, b int) (bool, error) { return same(a, b, 3) }

// ReadsOnly reports whether f is open read-only and uses the page cache (no O_DIRECT).
func ReadsOnly(f *os.File) bool {
	flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0)
	return err == nil && flags&(unix.O_ACCMODE|unix.O_DIRECT|unix.O_PATH) == unix.O_RDONLY
}
