package kern

import (
	"os"

	"golang.org/x/sys/unix"
)

// fileRoom is the maximum that WriteRoom returns for a regular file, in bytes.
const fileRoom = 1 << 20

// WriteRoom returns how many bytes can be written to the regular file, pipe or stream socket f
// without blocking. It returns 0 if that is not known. It also returns 0 with O_NONBLOCK, O_DIRECT,
// O_SYNC and O_DSYNC, because the program relies on the result of such a write. It returns 0 for
// files such as those in /proc and /sys, which treat each write as a command.
func WriteRoom(f *os.File) (room int) {
	_ = control(f, func(fd int) {
		flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
		if err != nil || flags&(unix.O_NONBLOCK|unix.O_DIRECT|unix.O_SYNC|unix.O_DSYNC|unix.O_PATH) != 0 {
			return
		}
		var st unix.Stat_t
		if unix.Fstat(fd, &st) != nil {
			return
		}
		switch st.Mode & unix.S_IFMT {
		case unix.S_IFREG:
			var fs unix.Statfs_t
			switch err := unix.Fstatfs(fd, &fs); {
			case err != nil:
			case fs.Blocks > 0: // use only 1/16 of the free space: other programs write too
				room = int(min(fileRoom, fs.Bavail*uint64(fs.Bsize)/16))
			case fs.Type == unix.TMPFS_MAGIC: // a tmpfs without a size limit
				room = fileRoom
			}
		case unix.S_IFIFO:
			size, err := unix.FcntlInt(uintptr(fd), unix.F_GETPIPE_SZ, 0)
			used, err2 := unix.IoctlGetInt(fd, unix.TIOCINQ)
			// A write that does not fit into the pipe's last page starts a new page. So in the
			// worst case the pages are only about half full, and the data counts twice. The first
			// page may also be partly read.
			if err == nil && err2 == nil {
				room = max(0, size-2*used-2*os.Getpagesize())
			}
		case unix.S_IFSOCK:
			kind, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE)
			size, err2 := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF)
			used, err3 := unix.IoctlGetInt(fd, unix.TIOCOUTQ)
			if err == nil && err2 == nil && err3 == nil && kind == unix.SOCK_STREAM { // the kernel uses half of SO_SNDBUF for bookkeeping
				room = max(0, size/2-used)
			}
		}
	})
	return room
}
