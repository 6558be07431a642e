package shadow

import (
	"os"
	"slices"
	"strconv"
	"time"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// writers has the processes that can store to a file without opening it again.
type writers struct {
	mapper  int   // a process that has it mapped shared, from a writable descriptor; 0: none
	holders []int // processes that have it open with O_RDWR; only for the kind searched
}

// findWriters searches all processes for the writers of each file.
func findWriters(files []*original) ([]writers, error) {
	found := make([]writers, len(files))
	return found, eachProcess(func(pid int) error { return unlessGone(pid, searchProcess(pid, files, found)) })
}

// searchProcess adds process pid to the writers in found. It reads the descriptors first, because a
// process may map a file and then close it.
func searchProcess(pid int, files []*original, found []writers) error {
	fs, tid := procfs.Default, pid
	st, err := fs.Stat(pid)
	if err != nil || st.Flags&procfs.FlagKthread != 0 {
		return err
	}
	if st.State == 'Z' {
		tid = runningThread(pid)
	}
	if slices.ContainsFunc(files, func(o *original) bool { return o.kind == searched }) {
		fds, err := fs.FDNumbers(tid)
		if err != nil {
			return err
		}
		for _, fd := range fds {
			link := fs.Path(tid, "fd", strconv.Itoa(fd))
			is := fileAt(link)
			for i, o := range files {
				if o.kind == searched && is == fileOf(o.stamp) && readsAndWrites(link) {
					found[i].holders = append(found[i].holders, pid)
				}
			}
		}
	}
	lines, hasAreas, err := fs.SharedMaps(tid)
	shared := map[image.Object][]image.Area{}
	for _, a := range procfs.LayoutOf(lines, mem.Range{}).Areas {
		shared[a.Object] = append(shared[a.Object], a)
	}
	for i, o := range files {
		if slices.ContainsFunc(shared[o.area.Object], func(a image.Area) bool {
			return a.Writable() || readsAndWrites(fs.MapFile(tid, a.Range))
		}) {
			found[i].mapper = pid
		}
	}
	if err == nil && !hasAreas && st.State != 'Z' {
		// A process that exits loses its areas some time before IN_CLOSE_WRITE reports its files.
		if pidfd, err := kern.PidfdOpen(pid); err == nil {
			defer pidfd.Close()
			_, _ = kern.PidfdWait(pidfd, 100*time.Millisecond)
		}
	}
	return err
}

// readsAndWrites reports whether a link in /proc/PID/fd or map_files stands for a file that was
// opened with O_RDWR. The permissions of the link show that.
func readsAndWrites(link string) bool {
	fi, err := os.Lstat(link)
	return err == nil && fi.Mode()&0o600 == 0o600
}
