package restart

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"mosix/internal/kern"
	"mosix/migrator/checkpoint"
)

// judgeClosed completes f.later, and refuses the job for these files if the user wants that.
func (f *files) judgeClosed() {
	known := map[string]bool{} // the restart puts these back, or compares them
	for _, x := range f.r.Files {
		known[f.path(x.Path)] = true
	}
	for _, c := range f.r.Copies {
		known[f.path(c.Path)] = true
	}
	for _, r := range f.rewinds {
		known[r.path] = true
	}
	f.later = slices.DeleteFunc(append(f.later, f.closedOutputs()...), func(path string) bool { return known[path] })
	slices.Sort(f.later)
	if f.later = slices.Compact(f.later); f.Strict && len(f.later) > 0 {
		f.refuse(fileChanged, "Written after the checkpoint, and not put back: %s. The job may repeat such writes; without --strict, it continues.", Few(f.later))
	}
}

// Few returns the first paths, and the number of the others.
func Few(paths []string) string {
	const shown = 5
	text := strings.Join(paths[:min(len(paths), shown)], ", ")
	if len(paths) > shown {
		text += fmt.Sprintf(" and %d more", len(paths)-shown)
	}
	return text
}

// closedOutputs returns files that the job may have written after its checkpoint. The kernel does not record
// a file's writer. So this lists the user's files that are not empty, and were modified between the checkpoint and the
// job's end.
func (f *files) closedOutputs() (paths []string) {
	if f.stopped() {
		return nil
	}
	saved := time.UnixMilli(f.r.SavedUnixMS)
	isLater := func(_ string, st fs.FileInfo) bool {
		return st.ModTime().After(saved) && (f.ended.IsZero() || st.ModTime().Before(f.ended)) && st.Size() > 0
	}
	seen := map[string]bool{}
	if f.r.Folder != nil {
		seen[f.path(f.r.Folder.Path)] = true
	}
	for _, p := range f.r.Processes {
		if p.Zombie == nil && !f.r.Folder.Has(p.Directory) {
			paths = append(paths, findOwn(f.path(p.Directory), f.grant.firstUID(), seen, isLater)...)
		}
	}
	// A new temporary file does no harm: the job chooses another name.
	paths = append(paths, findOwn(os.TempDir(), f.grant.firstUID(), seen, func(path string, st fs.FileInfo) bool {
		now, err := kern.Cached(path)
		return isLater(path, st) && err == nil && now.Born < saved.UnixNano()
	})...)
	return paths
}

// findOwn returns the wanted files of a user among the 10,000 names nearest to top. It adds the directories that it
// reads to seen. It enters no hidden directory, no other file system, and no directory of checkpoints.
func findOwn(top string, uid uint32, seen map[string]bool, want func(string, fs.FileInfo) bool) (paths []string) {
	first, err := os.Stat(top)
	for dirs, left := []string{top}, 10000; err == nil && len(dirs) > 0 && left > 0; dirs = dirs[1:] {
		if seen[dirs[0]] {
			continue
		}
		seen[dirs[0]] = true
		dir, _ := os.OpenFile(dirs[0], syscall.O_DIRECTORY, 0) // nil, and without entries, if it is unreadable
		entries, _ := dir.Readdir(left)                        // likewise
		dir.Close()
		left -= len(entries)
		for _, e := range entries {
			switch path, st := filepath.Join(dirs[0], e.Name()), e.Sys().(*syscall.Stat_t); {
			case st.Uid != uid:
			case e.Mode().IsRegular() && want(path, e):
				paths = append(paths, path)
			case e.IsDir() && st.Dev == first.Sys().(*syscall.Stat_t).Dev && !strings.HasPrefix(e.Name(), ".") && !checkpoint.IsDir(path):
				dirs = append(dirs, path)
			}
		}
	}
	return paths
}
