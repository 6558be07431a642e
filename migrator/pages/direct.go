package pages

import (
	"slices"
	"strings"
	"syscall"

	"mosix/internal/procfs"
)

// ReadsDirectly reports whether process pid has a file open with O_DIRECT. In such a read the
// kernel pins the pages first, and the disk fills them later. A scan for written pages between
// these two steps misses the data.
func ReadsDirectly(pid int) bool {
	fds, _ := procfs.Default.FDs(pid) // an error means that the process has ended
	return slices.ContainsFunc(fds, func(fd procfs.FD) bool {
		if !strings.HasPrefix(fd.Link, "/") {
			return false
		}
		i, err := procfs.Default.FDInfo(pid, fd.N)
		return err == nil && i.Flags&syscall.O_DIRECT != 0
	})
}
