package restart

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// closedOutputs returns files that the job may have written after its checkpoint, and that a restart does not put
// back. The kernel does not record a file's writer. So this lists the user's files in the job's working directories
// that are not empty, and were modified between the checkpoint and the job's end.
func (f *files) closedOutputs() (paths []string) {
	const mostEntries = 10000
	if f.stopped() {
		return nil
	}
	known := map[string]bool{}
	for _, x := range f.r.Files {
		known[f.path(x.Path)] = true
	}
	for _, c := range f.r.Copies {
		known[f.path(c.Path)] = true
	}
	seen, saved := map[string]bool{}, time.UnixMilli(f.r.SavedUnixMS)
	for _, p := range f.r.Processes {
		path := f.path(p.Directory)
		if p.Zombie != nil || seen[path] || f.r.Folder.Has(p.Directory) {
			continue
		}
		seen[path] = true
		dir, _ := os.OpenFile(path, syscall.O_DIRECTORY, 0) // nil, and without entries, if it is unreadable
		entries, _ := dir.Readdir(mostEntries)              // likewise
		dir.Close()
		for _, e := range entries {
			file, meanwhile := filepath.Join(path, e.Name()), e.ModTime().After(saved) && (f.ended.IsZero() || e.ModTime().Before(f.ended))
			if meanwhile && !known[file] && e.Mode().IsRegular() && e.Size() > 0 && e.Sys().(*syscall.Stat_t).Uid == f.grant.firstUID() {
				paths = append(paths, file)
			}
		}
	}
	slices.Sort(paths)
	return paths
}
