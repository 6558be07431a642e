package shadow

import (
	"slices"
	"sync"
	"syscall"

	"mosix/homeproxy"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// agedFile is a file with certain times.
type agedFile struct {
	file    file
	times   kern.Atime
	overlay bool
}

// readOverlays has the files of overlays that guests have read. If one still has the same times, it is in a lower
// layer, where no read sets the atime. No call tells the layer. All shadows share the set, so that such a file
// costs only one copy.
var readOverlays struct {
	sync.Mutex
	all map[agedFile]bool
}

const (
	// mostReadOverlays limits readOverlays to about 10 MiB.
	mostReadOverlays = 1 << 16
	// clockTick is more than a step of the clock for the times of files, in ns.
	clockTick = 20e6
)

// SetsAtime implements ledger.Process.
func (ds *descriptors) SetsAtime(fd int32) bool {
	f, due := ds.dueAtime(fd)
	if !due {
		return false
	}
	readOverlays.Lock()
	defer readOverlays.Unlock()
	return !readOverlays.all[f]
}

// noteRead is called before home makes r as an effect.
func (ds *descriptors) noteRead(r homeproxy.Request) {
	fd, reads := homeproxy.ReadsContent(r)
	if !reads {
		return
	}
	f, due := ds.dueAtime(fd)
	setsSameAtime := f.times.Atime > kern.Now(kern.ClockRealtime)-clockTick
	if !due || !f.overlay || setsSameAtime {
		return
	}
	readOverlays.Lock()
	defer readOverlays.Unlock()
	if readOverlays.all == nil || len(readOverlays.all) >= mostReadOverlays {
		readOverlays.all = map[agedFile]bool{}
	}
	readOverlays.all[f] = true
}

// dueAtime returns the file of fd, if a read through fd should set its atime. It asks no file server.
func (ds *descriptors) dueAtime(fd int32) (f agedFile, due bool) {
	path := ds.path(fd)
	facts, err := kern.Cached(path)
	kind := facts.Mode & syscall.S_IFMT
	if err != nil || kind != syscall.S_IFREG && kind != syscall.S_IFDIR {
		return f, false
	}
	system := kern.FileSystemOf(ds.s.PID, path)
	if !slices.Contains(watchableTypes, system) {
		return f, false
	}
	times, err := kern.AtimeOf(path)
	if err != nil || !times.IsDue(kern.Now(kern.ClockRealtime)) {
		return f, false
	}
	info, err := procfs.Default.FDInfo(ds.s.PID, int(fd))
	due = err == nil && info.Readable() && info.Flags&syscall.O_NOATIME == 0
	return agedFile{fileOf(facts), times, system == "overlay"}, due
}
