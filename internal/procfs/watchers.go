package procfs

import (
	"os"
	"slices"
	"strconv"
	"strings"
)

// Watcher returns another process that has an inotify or fanotify watch for opens, reads or closes
// on one of these inodes, or 0. It ignores devices, whose numbers differ on btrfs and overlayfs.
func (fs FS) Watcher(inodes ...uint64) int {
	const access, closeNoWrite, open = 0x1, 0x10, 0x20
	all := fs.Watchers(access | closeNoWrite | open)
	for _, inode := range inodes {
		if pid := all[inode].PID; pid != 0 {
			return pid
		}
	}
	return 0
}

// WholeMount is the key of Watchers for a fanotify mark on a mount or a file system.
const WholeMount = 0

// Watch says that processes watch an inode.
type Watch struct {
	PID    int // one of them
	Events uint64
}

// Watchers returns the inodes that other processes watch for one of the events.
func (fs FS) Watchers(events uint64) map[uint64]Watch {
	all := map[uint64]Watch{}
	pids, _ := fs.PIDs()
	for _, pid := range slices.DeleteFunc(pids, func(pid int) bool { return pid == os.Getpid() }) {
		fds, _ := fs.Descriptors(pid)
		for _, fd := range fds {
			if link, _ := os.Readlink(fs.Path(pid, "fd", strconv.Itoa(fd))); !strings.HasPrefix(link, "anon_inode:") || !strings.Contains(link, "notify") {
				continue
			}
			info, _ := fs.FDInfo(pid, fd) // no marks if it has been closed
			for _, m := range info.Marks {
				if m.Events&events != 0 {
					all[m.Inode] = Watch{pid, all[m.Inode].Events | m.Events&events}
				}
			}
		}
	}
	return all
}
