package kern

import (
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// AsUser runs do on a thread that has a user's rights for files, and no capabilities. Goroutines that
// do starts do not have these rights, but those of the program.
func AsUser(uid, gid uint32, groups []uint32, do func() error) (err error) {
	OnDyingThread(func() {
		if err = becomeForFiles(int(uid), int(gid), groups); err != nil {
			err = fmt.Errorf("take the rights of user %d: %w", uid, err)
			return
		}
		err = do()
	})
	return err
}

// becomeForFiles changes only the calling thread: package unix does not pass these calls to the others.
func becomeForFiles(uid, gid int, groups []uint32) error {
	var gids []int
	for _, g := range groups {
		gids = append(gids, int(g))
	}
	if err := unix.Setgroups(gids); err != nil {
		return err
	}
	_, _ = unix.Setfsgid(gid), unix.Setfsuid(uid) // these calls report no errors; -1 asks for the result
	nowGID, _ := unix.SetfsgidRetGid(-1)
	nowUID, _ := unix.SetfsuidRetUid(-1)
	if nowGID != gid || nowUID != uid {
		return unix.EPERM
	}
	var none [2]unix.CapUserData
	return unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0])
}

// OpenUntrusted opens a path that a user controls, for reading. It does not wait for the writer of a
// FIFO, and does not follow the links in /proc/self/fd.
func OpenUntrusted(path string) (*os.File, error) {
	how := unix.OpenHow{Flags: unix.O_RDONLY | unix.O_NONBLOCK | unix.O_NOCTTY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_MAGICLINKS}
	for {
		switch fd, err := unix.Openat2(unix.AT_FDCWD, path, &how); err {
		case nil:
			return os.NewFile(uintptr(fd), path), nil
		case unix.EINTR:
		default:
			return nil, &fs.PathError{Op: "open", Path: path, Err: err}
		}
	}
}

// OpenDirectly is open(2) for a path without symbolic links. It fails with ELOOP if the path has one.
func OpenDirectly(path string, flags int) (int, error) {
	if flags&unix.O_PATH != 0 { // openat2 refuses the flags that open ignores
		flags &= unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC
	}
	for {
		fd, err := unix.Openat2(unix.AT_FDCWD, path, &unix.OpenHow{Flags: uint64(flags), Resolve: unix.RESOLVE_NO_SYMLINKS})
		if err != unix.EINTR {
			return fd, err
		}
	}
}

// MayRead returns nil if the calling thread may read the file behind f.
func MayRead(f *os.File) error {
	return unix.Faccessat2(int(f.Fd()), "", unix.R_OK, unix.AT_EACCESS|unix.AT_EMPTY_PATH)
}

// NoNewPrivs sets no_new_privs for the calling thread and its future children.
func NoNewPrivs() error { return unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) }
