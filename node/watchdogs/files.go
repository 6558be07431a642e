package watchdogs

import (
	"fmt"
	"os"
	"strconv"

	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// openFiles opens the files that show the CPU time or memory of process pid. Each mount of /proc
// has inodes of its own, so a process in a container has them twice.
func openFiles(pid int) []*file {
	own, err := kern.Handle(procfs.Default.Root)
	if err != nil {
		return nil
	}
	defer own.Close()
	files := openIn(own, pid)
	status, err := procfs.Default.Status(pid)
	if err != nil || !status.Nested() {
		return files
	}
	inner, err := kern.OpenCached(procfs.Default.Path(pid, "root"), "/proc", false)
	if err != nil {
		return files
	}
	defer inner.Close()
	if isOtherProc(pid, inner, own) {
		files = append(files, openIn(inner, status.InnerPID())...)
	}
	return files
}

// isOtherProc reports whether dir, which process pid has mounted, is a proc file system other than own.
func isOtherProc(pid int, dir, own *os.File) bool {
	a, err := kern.ObjectOf(dir)
	b, err2 := kern.ObjectOf(own)
	return err == nil && err2 == nil && a.Dev != b.Dev && kern.FileSystemOf(pid, fmt.Sprintf("/proc/self/fd/%d", dir.Fd())) == "proc"
}

// openIn omits the files that the kernel lacks. The first thread stands for all, because a reader
// of task/*/stat reads its file too.
func openIn(proc *os.File, pid int) (files []*file) {
	dir := strconv.Itoa(pid)
	add := func(name, path string) {
		if handle, err := kern.OpenName(proc, path, false); err == nil {
			files = append(files, &file{handle: handle, name: name})
		}
	}
	for _, name := range []string{"stat", "statm", "status", "schedstat"} {
		add(name, dir+"/"+name)
		add("task/"+name, dir+"/task/"+dir+"/"+name)
	}
	for _, name := range []string{"sched", "smaps", "smaps_rollup"} {
		add(name, dir+"/"+name)
	}
	return files
}
