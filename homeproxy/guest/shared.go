package guest

import (
	"os"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/files"
	"mosix/homeproxy/namecache"
	"mosix/internal/kern"
	"mosix/internal/samefile"
)

// This agent reads files on shared mounts itself, see decision 0034. Their blocks enter the same
// cache as the blocks from home.

const (
	// sharedIdle is how long files stay open after the last read. Open files keep their mount busy.
	sharedIdle     = 2 * time.Second
	mostSharedOpen = 16
)

// sharedRead is a fetch that this agent executes.
type sharedRead struct {
	namecache.Fetch
	from files.Shared
}

// ReadShared starts a fetch from a shared mount.
func (g tableGuest) ReadShared(from files.Shared, x namecache.Fetch) {
	if g.shared == nil {
		g.shared = make(chan sharedRead, namecache.MostFetches)
		go g.readShared(g.shared) // no startLocked here: Stop must not wait for a dead file server
	}
	g.shared <- sharedRead{x, from}
}

// readShared executes fetches until none has come for sharedIdle.
func (g *Guest) readShared(queue chan sharedRead) {
	opener := sharedOpener{mounts: g.cache.shared}
	defer opener.close()
	buf := make([]byte, namecache.FetchSize)
	for idle := false; !idle; {
		select {
		case r := <-queue:
			data := opener.read(r.from, r.Off, buf[:r.End-r.Off])
			if data == nil {
				g.log.Debug("cannot read a file from a shared mount; home sends it", "process", g.Process, "path", r.from.Path)
			}
			g.mu.Lock()
			g.table.Fetched(true, data, now())
			g.wakeLocked()
			g.unlock()
		case <-time.After(sharedIdle):
			g.mu.Lock()
			if idle = len(queue) == 0; idle { // a fetch may just have been added
				g.shared = nil
			}
			g.mu.Unlock()
		}
	}
}

// sharedOpener reads shared files, and keeps them open.
type sharedOpener struct {
	mounts samefile.Mounts
	open   map[files.Shared]*os.File
}

// read fills b starting at offset off. It returns nil unless the file here is the same as at home.
func (o *sharedOpener) read(from files.Shared, off int64, b []byte) []byte {
	f := o.open[from]
	if f == nil {
		if f = o.mounts.Open(from.Path); f == nil {
			return nil
		}
		if o.open == nil || len(o.open) == mostSharedOpen {
			o.close()
		}
		o.open[from] = f
	}
	if _, err := f.ReadAt(b, off); err != nil {
		return nil
	}
	// Check the identity after the read, because a writer changes the timestamps before the
	// content.
	if stat, err := kern.StatBytes(f); err != nil || (&homeproxy.File{Stat: stat}).Identity() != from.Identity {
		return nil
	}
	return b
}

func (o *sharedOpener) close() {
	for _, f := range o.open {
		f.Close()
	}
	o.open = map[files.Shared]*os.File{}
}
