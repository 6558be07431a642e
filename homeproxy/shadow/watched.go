package shadow

import (
	"bytes"
	"encoding/binary"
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
// hundredth of the time. For the sake of held output, it is also repeated after each copy. Renew limits the sum for all guests.
func (ds *descriptors) watches() *sharers.Watches {
	began := time.Now()
	due := began.After(ds.until) || ds.copied && ds.s.machine.Holds()
	if ds.watched == nil {
		ds.watched = sharers.FindWatches(ds.s.PID)
	} else if !due || !ds.watched.Renew() {
		return ds.watched
	}
	ds.until = time.Now().Add(min(100*time.Since(began), time.Minute))
	ds.copied = false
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

// identityIn returns the device and the inode in a struct stat.
func identityIn(stat []byte) kern.FileFacts {
	const inodeOff = 8
	dev := binary.LittleEndian.Uint32(stat)
	return kern.FileFacts{DevMajor: dev >> 8 & 0xfff, DevMinor: dev&0xff | dev>>12&0xfff00, Inode: binary.LittleEndian.Uint64(stat[inodeOff:])}
}

// lookUpAs opens with O_PATH the file that the call r of thread tid names. The probe has just put its path into
// the kernel's cache. A path through /proc/self, for example, leads to another file.
func lookUpAs(tid int, r homeproxy.Request) (*os.File, error) {
	dir, name, follows := homeproxy.Named(r)
	name, _, _ = bytes.Cut(name, []byte{0})
	path := string(name)
	start := procfs.Default.Path(tid, "cwd")
	if filepath.IsAbs(path) {
		start = procfs.Default.Path(tid, "root")
	} else if int32(dir) >= 0 {
		start = procfs.Default.Path(tid, "fd", strconv.Itoa(int(int32(dir))))
	}
	return kern.OpenCached(start, path, follows)
}
