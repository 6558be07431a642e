package shadow

import (
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/samefile"
)

// A guest has its own copy of the files that it has mapped. When another process may have written
// such a file, the process comes home, where it maps the real file. Until then its threads get no
// results, and signals are not forwarded (decision 0016). inotify reports write(2) and truncate(2).
// It does not report a store through a mapping, so each kind of file has a further test.

// kind says how stores to a mapped file are noticed.
type kind int

const (
	// timed: data on ext4, xfs or btrfs. The first store to a clean page changes the ctime. So /proc
	// is searched only once, for a process that has dirty pages mapped.
	timed kind = iota
	// searched: data on other file systems, such as tmpfs. A store may leave no trace. So /proc
	// is searched for writers after each open, and IN_CLOSE_WRITE reports writers that have gone.
	searched
	// installed: a program, a library or a file of the system, which all processes open. Its mtime is
	// compared every installedEvery, and IN_CLOSE_WRITE is watched.
	installed
	// counters: a file of a JVM or an MPI job that the guest writes. Home's file is then the old copy,
	// so each open is reported.
	counters
)

const (
	installedEvery = 10 * time.Millisecond
	// openTakes is how long an open stays in doubt. The kernel reports it before /proc shows the
	// descriptor.
	openTakes = 50 * time.Millisecond
	// stampStep is more than a step of the clock that stamps files. Two changes within one step may
	// get the same ctime.
	stampStep = 20 * time.Millisecond
)

// Types of file systems. On others a file can change unnoticed. NFS shows a process the writes of another
// machine only when its cached mtime changes.
var (
	timedTypes    = []int64{0xef53 /* ext */, 0x58465342 /* xfs */, 0x9123683e /* btrfs */}
	searchedTypes = []int64{0x01021994 /* tmpfs */, 0x858458f6 /* ramfs */, 0x794c7630 /* overlay */, 0x2fc12fc1, /* zfs */
		0xf2f52010 /* f2fs */, 0xca451a4e /* bcachefs */, 0x73717368 /* squashfs */, 0xe0f5e1e2 /* erofs */, 0x6969 /* nfs */}
)

// original is a file of which guests have copies.
type original struct {
	area  image.Area // one of its mappings
	kind  kind
	f     *os.File       // opened with O_PATH, which no other process notices
	stamp kern.FileFacts // attributes when the watch began
	wd    int32          // 0 if inotify cannot watch the file
	// served: it is on FUSE. To begin a watch would wait for the server.
	served bool
	remote bool // it is on NFS

	// watcher.mu guards the following fields.
	users   map[*Copies]bool
	doubt   time.Time // last open that may have been a writer's; zero after a search
	holders []int     // processes that had it open with O_RDWR at the last search
}

// watcher watches files for all shadows of an agent, because the kernel limits the number of
// inotify instances per user.
var watcher struct {
	mu    sync.Mutex
	n     *kern.Inotify // nil until an instance could be created
	files []*original
}

// Copies tracks whether the copies of the files that one process has mapped are still valid.
type Copies struct {
	pid                 int
	onWritten, onOpened func() // may be nil; must not block
	why                 atomic.Pointer[error]
	// lends is set if the process has a searched file open with O_RDWR. A process that gets this
	// descriptor could write the file without opening it.
	lends atomic.Bool

	// watcher.mu guards the following fields.
	files   []*original
	checked time.Time // when the installed files were compared
}

// WatchCopies watches the files that process pid has mapped, before a move copies them. It omits the
// areas for which skip returns true. The caller must call Close.
func WatchCopies(pid int, skip func(image.Area) bool) *Copies {
	c := &Copies{pid: pid}
	as, _, _ := procfs.Default.Areas(pid, "maps", mem.Range{}) // fails only if the process has ended
	seen := map[image.Object]bool{}
	for _, a := range as {
		if a.File && !skip(a) && (a.Shared || !seen[a.Object]) && c.why.Load() == nil {
			seen[a.Object] = true
			c.add(a, false)
		}
	}
	return c
}

// add watches the file of area a. If writes is true, the guest writes the file through a.
func (c *Copies) add(a image.Area, writes bool) {
	o, err := openOriginal(c.pid, a, writes)
	if err != nil {
		c.spoil(err)
	}
	if o == nil {
		return
	}
	watcher.mu.Lock()
	defer watcher.mu.Unlock()
	takeEventsLocked()
	i := slices.IndexFunc(watcher.files, func(x *original) bool {
		return fileOf(x.stamp) == fileOf(o.stamp) && max(x.kind, searched) == max(o.kind, searched)
	})
	if i >= 0 && watcher.files[i].compareLocked() {
		o.f.Close()
		o = watcher.files[i]
	} else if err := o.watchLocked(c.pid); err != nil {
		o.f.Close()
		c.spoil(err)
		return
	}
	if !o.users[c] {
		o.users[c], c.files = true, append(c.files, o)
		c.judgeHoldersLocked(o)
	}
}

// openOriginal returns the file of an area of process pid. It returns nil if the area is gone, or
// maps no regular file that can change.
func openOriginal(pid int, a image.Area, writes bool) (*original, error) {
	system := kern.FileSystemOf(pid, procfs.Default.MapFile(pid, a.Range))
	if !a.Shared && kern.IsPacked(system) {
		return nil, nil
	}
	f, err := kern.OpenTarget(procfs.Default.MapFile(pid, a.Range))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("cannot watch %s: %w", a.Name, err)
	}
	o := &original{area: a, f: f, served: strings.HasPrefix(system, "fuse"), remote: kern.IsNFS(system), users: map[*Copies]bool{}}
	if o.remote {
		if _, err := o.askType(pid); err != nil {
			return nil, err
		}
	}
	o.stamp, err = kern.CachedOf(f)
	switch st := o.stamp; {
	case err != nil || !st.IsRegular():
		f.Close()
		return nil, err
	case writes:
		o.kind = counters
	case st.UID == 0 && st.Mode&0o022 == 0 && (samefile.Shared(a.Name) || strings.HasPrefix(a.Name, "/etc/")),
		!a.Shared && (isLibrary(a.Name) || fileOf(st) == fileAt(procfs.Default.Path(pid, "exe"))):
		o.kind = installed
	default:
		switch fs, err := o.askType(pid); {
		case err != nil:
			return nil, err
		case slices.Contains(timedTypes, fs) && st.Ctime%1e9 != 0 && time.Since(time.Unix(0, st.Ctime)) > stampStep:
			o.kind = timed
		case slices.Contains(timedTypes, fs), slices.Contains(searchedTypes, fs):
			o.kind = searched
		default:
			f.Close()
			return nil, fmt.Errorf("%s is on a file system (type %#x) that does not report all writes", a.Name, fs)
		}
	}
	return o, nil
}

// askType asks the file system for its type. If it does not answer, the file is closed.
func (o *original) askType(pid int) (int64, error) {
	var fs int64
	if err := kern.InTime(kern.ServerTime, func() {
		if fs, _, _ = kern.FSOf(o.f); o.remote { // 0 is no known type
			_ = procfs.Default.OrAsOwner(pid, func() error { return kern.MayRead(o.f) }) // only for the cache: see watchRemote
		}
	}); err != nil {
		o.f.Close()
		return 0, fmt.Errorf("%s: %w", o.area.Name, err)
	}
	return fs, nil
}

// isLibrary reports whether the name of an area is that of a shared library.
func isLibrary(name string) bool {
	return strings.Contains(strings.TrimSuffix(path.Base(name), " (deleted)")+".", ".so.")
}

// watchLocked adds o to the watcher. Timed and installed files can do without inotify.
func (o *original) watchLocked(pid int) (err error) {
	if watcher.n == nil {
		if watcher.n, err = kern.InotifyOpen(); err == nil {
			go watcher.n.Wait(func() bool {
				watcher.mu.Lock()
				defer watcher.mu.Unlock()
				takeEventsLocked()
				return false
			})
		}
	}
	if err == nil && o.served {
		err = errors.New("a program serves it")
	} else if err == nil && o.remote {
		o.wd, err = o.watchRemote(watcher.n, pid)
	} else if err == nil {
		o.wd, err = watcher.n.Watch(o.f, o.events())
	}
	if err != nil && (o.kind == searched || o.kind == counters) {
		return fmt.Errorf("cannot watch %s: %w", o.area.Name, err)
	}
	if o.kind <= searched {
		o.doubt = time.Now().Add(-openTakes) // one search is due
	}
	watcher.files = append(watcher.files, o)
	return nil
}

// watchRemote begins the watch of a file on NFS, which process pid maps. The kernel may ask the server for
// permission, which blocks all shadows. To avoid that, askType fills the kernel's access cache first.
func (o *original) watchRemote(n *kern.Inotify, pid int) (int32, error) {
	var wd int32
	var failure error
	err := kern.InTime(time.Second, func() {
		failure = procfs.Default.OrAsOwner(pid, func() (err error) {
			wd, err = n.Watch(o.f, o.events())
			return err
		})
	})
	if err != nil {
		return 0, err
	}
	return wd, failure
}

// events returns the inotify events that matter for o.
func (o *original) events() uint32 {
	return [...]uint32{timed: kern.FileModified, searched: kern.FileWritten | kern.FileOpened,
		installed: kern.FileWritten, counters: kern.FileModified | kern.FileOpened}[o.kind]
}

// takeEventsLocked handles the pending inotify events.
func takeEventsLocked() {
	if watcher.n == nil {
		return
	}
	watcher.n.News(func(e kern.InotifyEvent) {
		wd, mask := e.WD, e.Mask
		for _, o := range slices.Clone(watcher.files) {
			switch {
			case mask&kern.EventsLost != 0, o.wd == wd && mask&o.events()&kern.FileWritten != 0:
				o.spoilLocked("was written")
			case o.wd != wd || mask&kern.FileOpened == 0:
			case o.kind == searched:
				o.doubt = time.Now()
			case o.kind == counters:
				for c := range o.users {
					c.onOpened()
				}
			}
		}
	})
}

// compareLocked reports whether the attributes of o show no write. Otherwise it spoils the copies.
func (o *original) compareLocked() bool {
	now, err := kern.CachedOf(o.f)
	was := &o.stamp
	// The ctime shows a writer that has restored the mtime. But link and unlink change it too.
	if o.kind == counters || err == nil && now.Mtime == was.Mtime && now.Size == was.Size &&
		(o.kind != timed || now.Ctime == was.Ctime || now.Nlink != was.Nlink) {
		return true
	}
	o.spoilLocked("was written")
	return false
}

// spoilLocked marks all copies of o as invalid, and ends its watch.
func (o *original) spoilLocked(why string) {
	for c := range o.users {
		c.spoil(fmt.Errorf("%s %s", o.area.Name, why))
		o.leaveLocked(c)
	}
}

// leaveLocked removes c from the users of o. The watch ends with the last user.
func (o *original) leaveLocked(c *Copies) {
	if !o.users[c] {
		return
	}
	if delete(o.users, c); len(o.users) > 0 {
		return
	}
	watcher.files = slices.DeleteFunc(watcher.files, func(x *original) bool { return x == o })
	if o.wd != 0 && !slices.ContainsFunc(watcher.files, func(x *original) bool { return x.wd == o.wd }) {
		watcher.n.Forget(o.wd)
	}
	o.f.Close()
}

// ErrHeld says that another process has a descriptor with which it could map a file for writing.
var ErrHeld = errors.New("is open for reading and writing")

// judgeHoldersLocked spoils c if another process can map o for writing without opening it.
func (c *Copies) judgeHoldersLocked(o *original) {
	for _, pid := range o.holders {
		if c.lends.Store(true); pid != c.pid {
			c.spoil(fmt.Errorf("%s %w in process %d", o.area.Name, ErrHeld, pid))
		}
	}
}

// spoil records the first reason why the copies are invalid.
func (c *Copies) spoil(why error) {
	if c.why.CompareAndSwap(nil, &why) && c.onWritten != nil {
		c.onWritten()
	}
}

// Err returns why a copy may differ from its file, or nil if all copies are valid. It covers each
// write that has ended before the call.
func (c *Copies) Err() error {
	if doubted := c.compare(); len(doubted) > 0 {
		c.search(doubted)
	}
	if why := c.why.Load(); why != nil {
		return *why
	}
	return nil
}

// compare checks events and attributes, and returns the files that need a search.
func (c *Copies) compare() (doubted []*original) {
	watcher.mu.Lock()
	defer watcher.mu.Unlock()
	takeEventsLocked()
	all := time.Since(c.checked) > installedEvery
	if all {
		c.checked = time.Now()
	}
	for _, o := range c.files {
		if c.why.Load() != nil {
			return nil
		}
		if (all || o.kind != installed || o.wd == 0) && o.compareLocked() && !o.doubt.IsZero() {
			doubted = append(doubted, o)
		}
	}
	return doubted
}

// search looks for writers of the files in /proc. Other shadows do not wait for it.
func (c *Copies) search(files []*original) {
	began := time.Now()
	found, err := writersOf(files)
	if err != nil {
		c.spoil(fmt.Errorf("cannot search for writers of %s: %w", files[0].area.Name, err))
		return
	}
	watcher.mu.Lock()
	defer watcher.mu.Unlock()
	takeEventsLocked() // a writer may have closed its file before the search reached it
	for i, o := range files {
		if found[i].mapper != 0 {
			o.spoilLocked(fmt.Sprintf("is mapped for writing by process %d", found[i].mapper))
		}
		if o.kind == timed || began.Sub(o.doubt) > openTakes {
			o.doubt = time.Time{}
		}
		o.holders = found[i].holders
		for user := range o.users {
			user.judgeHoldersLocked(o)
		}
	}
}

// Close ends the watches of c.
func (c *Copies) Close() {
	watcher.mu.Lock()
	defer watcher.mu.Unlock()
	for _, o := range c.files {
		o.leaveLocked(c)
	}
	c.files = nil
}

// drop ends the watch of a file that the process no longer maps. A deleted file then frees its blocks.
func (c *Copies) drop(file image.Object) {
	watcher.mu.Lock()
	defer watcher.mu.Unlock()
	for _, o := range c.files {
		if o.area.Object == file {
			o.leaveLocked(c)
		}
	}
	c.files = slices.DeleteFunc(c.files, func(o *original) bool { return o.area.Object == file })
}

// readersStay is the delay between the opening of a file and the call of OnOpened. Brief users
// finish within this time: jps reads a few bytes, and a starting JVM only tries to lock the file.
const readersStay = 200 * time.Millisecond

func (s *Shadow) isOpened() {
	if s.opened.CompareAndSwap(false, true) {
		time.AfterFunc(readersStay, func() {
			s.opened.Store(false)
			s.missedOpen.Store(true) // stays set if no host is connected
			s.tell(s.tellOpened)
		})
	}
}

func (s *Shadow) tellOpened() {
	if s.missedOpen.Store(false); s.OnOpened != nil {
		s.OnOpened()
	}
}

// WasUnwatched tells s that the process was away before s watched its files. A file counts as
// written unless its times prove that it has not changed since the process started.
func (s *Shadow) WasUnwatched() {
	boot := kern.Now(kern.ClockRealtime) - kern.Now(kern.ClockBoottime)
	started := boot + int64(s.Process.Start+1)*int64(procfs.Tick)
	watcher.mu.Lock()
	defer watcher.mu.Unlock()
	for _, o := range s.Copies.files {
		switch {
		case o.kind == counters:
			s.missedOpen.Store(true)
		case o.kind == searched, o.kind == timed && o.stamp.Ctime > started, o.kind == installed && o.stamp.Mtime > started:
			s.Copies.spoil(fmt.Errorf("%s was not watched for a while", o.area.Name))
		}
	}
}

// Inherit makes the copies of s invalid if those of from are. from belongs to the move of the
// process, or to its previous Shadow.
func (s *Shadow) Inherit(from *Copies) {
	if err := from.Err(); err != nil {
		s.Copies.spoil(err)
	}
}

// tellWritten calls OnWritten, if a host is connected.
func (s *Shadow) tellWritten() {
	s.tell(func() {
		if s.OnWritten != nil {
			s.OnWritten(*s.Copies.why.Load())
		}
	})
}

// tell calls f, if a host is connected.
func (s *Shadow) tell(f func()) {
	s.mu.Lock()
	connected := !s.closed && s.out != nil
	s.mu.Unlock()
	if connected {
		f()
	}
}

// writes tracks the mapped files that other processes have written or opened.
type writes struct {
	Copies   Copies
	leftWith []image.Area // the areas of the process when it left
	// OnOpened is called when a file of the kind counters may have been opened, after the delay
	// readersStay. It must be set before the shadow serves its first call.
	OnOpened   func()
	opened     atomic.Bool
	missedOpen atomic.Bool // Connect must cause a call of OnOpened
}

// outdated reports whether a file that the process has mapped may differ from the guest's copy.
func (s *Shadow) outdated() bool { return s.Copies.Err() != nil }
