package kern

import (
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// FileFacts has the attributes of a file that statx returns.
type FileFacts struct {
	Mode                 uint32 // type and permissions
	Nlink                uint32
	UID, GID             uint32
	DevMajor, DevMinor   uint32 // device number of the file system
	Inode                uint64
	Size                 uint64
	RdevMajor, RdevMinor uint32 // device number, if the file is a device
	Mount                uint64 // mount ID, as in /proc/PID/mountinfo
	Mtime, Ctime         int64  // ns since 1970
	Born                 int64  // time of birth, ns since 1970; 0: not known
}

// IsRegular reports whether the file is a regular file.
func (f FileFacts) IsRegular() bool { return f.Mode&unix.S_IFMT == unix.S_IFREG }

// IsSocket reports whether the file is a socket.
func (f FileFacts) IsSocket() bool { return f.Mode&unix.S_IFMT == unix.S_IFSOCK }

// IsDevice reports whether the file is a character or block device.
func (f FileFacts) IsDevice() bool {
	t := f.Mode & unix.S_IFMT
	return t == unix.S_IFCHR || t == unix.S_IFBLK
}

// Cached returns the attributes of the file at path, and follows links. It takes them from the
// kernel's cache. So a dead file server, or a FUSE program of a user, cannot block the caller.
func Cached(path string) (FileFacts, error) { return cached(unix.AT_FDCWD, path, 0) }

// CachedOf is Cached for the file behind f.
func CachedOf(f *os.File) (FileFacts, error) { return cached(int(f.Fd()), "", unix.AT_EMPTY_PATH) }

// CachedIn is Cached for the file name in the directory dir.
func CachedIn(dir *os.File, name string) (FileFacts, error) { return cached(int(dir.Fd()), name, 0) }

// CachedInRoot is Cached for a process whose root directory is root. It follows no link of /proc.
func CachedInRoot(root *os.File, path string, follows bool) (FileFacts, error) {
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS}
	if !follows {
		how.Flags |= unix.O_NOFOLLOW
	}
	fd, err := unix.Openat2(int(root.Fd()), path, &how)
	if err != nil {
		return FileFacts{}, fmt.Errorf("look up %s: %w", path, err)
	}
	defer unix.Close(fd)
	return cached(fd, "", unix.AT_EMPTY_PATH)
}

// DeviceOnly is like Cached, but returns only the device. FUSE tells that also to other users.
func DeviceOnly(path string) (FileFacts, error) {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC|unix.AT_NO_AUTOMOUNT, 0, &st)
	return FileFacts{DevMajor: st.Dev_major, DevMinor: st.Dev_minor}, err
}

// OpenTarget opens path with O_PATH, and follows links. Neither inotify nor the file system learns
// of such an open.
func OpenTarget(path string) (*os.File, error) { return os.OpenFile(path, unix.O_PATH, 0) }

func cached(dir int, path string, flags int) (FileFacts, error) {
	var st unix.Statx_t
	if err := unix.Statx(dir, path, flags|unix.AT_STATX_DONT_SYNC|unix.AT_NO_AUTOMOUNT, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &st); err != nil {
		return FileFacts{}, fmt.Errorf("statx %s: %w", path, err)
	}
	return factsOf(&st), nil
}

// FactsInStat returns the attributes in the struct stat at the start of b. It has neither Mount nor Born.
func FactsInStat(b []byte) FileFacts {
	var st unix.Stat_t
	copy(unsafe.Slice((*byte)(unsafe.Pointer(&st)), unsafe.Sizeof(st)), b)
	return FileFacts{
		Mode: st.Mode, Nlink: uint32(st.Nlink), UID: st.Uid, GID: st.Gid, DevMajor: unix.Major(st.Dev), DevMinor: unix.Minor(st.Dev), Inode: st.Ino,
		Size: uint64(st.Size), RdevMajor: unix.Major(st.Rdev), RdevMinor: unix.Minor(st.Rdev), Mtime: st.Mtim.Nano(), Ctime: st.Ctim.Nano(),
	}
}

func factsOf(st *unix.Statx_t) FileFacts {
	return FileFacts{
		Mode: uint32(st.Mode), Nlink: st.Nlink, UID: st.Uid, GID: st.Gid, DevMajor: st.Dev_major, DevMinor: st.Dev_minor, Inode: st.Ino,
		Size: st.Size, RdevMajor: st.Rdev_major, RdevMinor: st.Rdev_minor, Mount: st.Mnt_id, Born: st.Btime.Sec*1e9 + int64(st.Btime.Nsec),
		Mtime: st.Mtime.Sec*1e9 + int64(st.Mtime.Nsec), Ctime: st.Ctime.Sec*1e9 + int64(st.Ctime.Nsec),
	}
}

// SameMemory reports whether processes a and b share their address space. It compares two pointers
// in the kernel and touches neither process.
func SameMemory(a, b int) (bool, error) { return same(a, b, 1) }

// SameDescriptors reports whether processes a and b share their table of descriptors.
func SameDescriptors(a, b int) (bool, error) { return same(a, b, 2) }

// SameDirectories reports whether threads a and b share their working directory, root directory and umask.
func SameDirectories(a, b int) (bool, error) { return same(a, b, 3) }

func same(a, b int, what uintptr) (bool, error) { return sameOf(a, b, what, 0, 0) }

func sameOf(a, b int, what uintptr, x, y int) (bool, error) {
	r, _, e := unix.Syscall6(unix.SYS_KCMP, uintptr(a), uintptr(b), what, uintptr(x), uintptr(y), 0)
	if e != 0 {
		return false, wrap("kcmp", b, e)
	}
	return r == 0, nil
}

// OwnerIsThread reports whether SIGIO of the file behind f goes to one thread (F_SETOWN_EX with
// F_OWNER_TID).
func OwnerIsThread(f *os.File) (bool, error) {
	const getOwnEx, ownerTID = 16, 0
	var owner struct{ kind, id int32 }
	if _, _, e := unix.Syscall(unix.SYS_FCNTL, f.Fd(), getOwnEx, uintptr(unsafe.Pointer(&owner))); e != 0 {
		return false, fmt.Errorf("F_GETOWN_EX: %w", e)
	}
	return owner.kind == ownerTID && owner.id != 0, nil
}

// SetPipeSize sets the capacity of the pipe behind f to size bytes, rounded up to pages.
func SetPipeSize(f *os.File, size int) error {
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETPIPE_SZ, size); err != nil {
		return fmt.Errorf("make a pipe of %d bytes: %w", size, err)
	}
	return nil
}

// NextData returns the first byte range of f, at or after offset at, that is not a hole. ok is
// false if there is none. On file systems without sparse files the whole file counts as data.
func NextData(f *os.File, at int64) (from, to int64, ok bool, err error) {
	if from, err = f.Seek(at, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
		return 0, 0, false, nil
	}
	if err == nil {
		to, err = f.Seek(from, unix.SEEK_HOLE)
	}
	return from, to, err == nil, err
}

// StatBytes returns the struct stat of the file behind f.
func StatBytes(f *os.File) ([]byte, error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return nil, err
	}
	return append([]byte(nil), unsafe.Slice((*byte)(unsafe.Pointer(&st)), unsafe.Sizeof(st))...), nil
}
