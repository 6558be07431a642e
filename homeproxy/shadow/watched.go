package shadow

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/ledger"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/sharers"
)

// watches returns what other processes watch. Only a search of all processes finds that, so it may take a
// hundredth of the time. Renew limits the sum for all guests.
func (ds *descriptors) watches() *sharers.Watches {
	began := time.Now()
	if ds.watched == nil {
		ds.watched = sharers.FindWatches(ds.s.PID)
	} else if began.Before(ds.until) || !ds.watched.Renew() {
		return ds.watched
	}
	ds.until = time.Now().Add(min(100*time.Since(began), time.Minute))
	return ds.watched
}

// Watched implements ledger.Process.
func (ds *descriptors) Watched(fd int32, e ledger.Event) bool {
	_, answer := ds.watches().Of(ds.path(fd), uint64(e))
	return answer != sharers.Alone
}

// isOpenWatched reports whether r is an open of thread tid that a watcher may notice. probed describes
// its file. That does not name the file's directory, so the agent follows the path too.
func (ds *descriptors) isOpenWatched(tid int, r homeproxy.Request, probed kern.FileFacts) bool {
	if homeproxy.ReachOf(r) != homeproxy.ReachesOpen {
		return false
	}
	watches, events := ds.watches(), uint64(ledger.OpenEvents(r))
	if !watches.Near(probed, events) {
		return false
	}
	f, err := lookUpAs(tid, r)
	if err != nil {
		return true
	}
	defer f.Close()
	found, err := kern.CachedOf(f)
	if err != nil || fileOf(found) != fileOf(probed) {
		return true
	}
	_, answer := watches.Of(ownPath(f), events)
	return answer != sharers.Alone
}

// lookUpAs opens with O_PATH the file that the call r of thread tid names. The probe has just put its path into
// the kernel's cache. A path through /proc/self, for example, leads to another file.
func lookUpAs(tid int, r homeproxy.Request) (*os.File, error) {
	dir, name, follows := homeproxy.Named(r)
	name, _, _ = bytes.Cut(name, []byte{0})
	path := string(name)
	return kern.OpenCached(startOf(tid, dir, path), path, follows)
}

// startOf returns the link in /proc to the directory in which thread tid begins to look up a path. dir is as for openat.
func startOf(tid int, dir uint64, path string) string {
	switch {
	case filepath.IsAbs(path):
		return procfs.Default.Path(tid, "root")
	case int32(dir) >= 0:
		return procfs.Default.Path(tid, "fd", strconv.Itoa(int(int32(dir))))
	}
	return procfs.Default.Path(tid, "cwd")
}
