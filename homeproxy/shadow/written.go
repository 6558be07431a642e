package shadow

import (
	"sync"
	"sync/atomic"
	"time"

	"mosix/internal/kern"
)

// A guest has its own copy of the files that it has mapped. When another process writes such a
// file, the process comes home, where it maps the real file. Until then it must not observe any
// event after the write, through results of calls or through signals. So its threads get new
// results only at home, and signals are not forwarded.
//
// Writes through a mapping of another process are not noticed.
//
// A JVM writes its performance counters to a file through a shared mapping. While the JVM is away,
// that file does not change at home. If another process opens the file and keeps reading it, the
// JVM comes home.

// watcher watches files for all shadows of an agent, because the kernel limits the number of
// inotify instances per user.
type watcher struct {
	mu  sync.Mutex
	n   *kern.Inotify // nil if no inotify instance could be created
	has map[int32]map[*Shadow]bool
}

var watched = sync.OnceValue(func() *watcher {
	n, err := kern.InotifyOpen()
	if err != nil {
		return &watcher{}
	}
	w := &watcher{n: n, has: map[int32]map[*Shadow]bool{}}
	go func() {
		for n.Wait(w.look) == nil {
		}
	}()
	return w
})

// watchFile makes s notice writes to the file at path.
func (s *Shadow) watchFile(path string) { s.watchBy(path, (*kern.Inotify).Watch) }

// watchReaders makes s notice both opens of and writes to the file at path.
func (s *Shadow) watchReaders(path string) {
	s.watchesOpens.Store(true)
	s.watchBy(path, (*kern.Inotify).WatchOpen)
}

func (s *Shadow) watchBy(path string, watch func(*kern.Inotify, string) (int32, error)) {
	w := watched()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.n == nil {
		return
	}
	wd, err := watch(w.n, path)
	if err != nil {
		s.log.Debug("cannot watch a file that a guest has mapped; writes to it go unnoticed", "process", s.Process, "err", err)
		return
	}
	if w.has[wd] == nil {
		w.has[wd] = map[*Shadow]bool{}
	}
	w.has[wd][s] = true
	s.watches.Store(true)
}

// unwatch removes the watches of s.
func (s *Shadow) unwatch() {
	if !s.watches.Load() {
		return
	}
	w := watched()
	w.mu.Lock()
	defer w.mu.Unlock()
	for wd, by := range w.has {
		if delete(by, s); len(by) == 0 {
			w.n.Forget(wd)
			delete(w.has, wd)
		}
	}
}

// look handles the pending inotify events, and reports whether there were any.
func (w *watcher) look() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.n == nil {
		return false
	}
	written, opened := w.n.News()
	for _, wd := range opened {
		for s := range w.has[wd] {
			s.isOpened()
		}
	}
	for _, wd := range written {
		for s := range w.has[wd] {
			s.isWritten()
		}
		if wd == kern.InotifyLost {
			for _, by := range w.has {
				for s := range by {
					s.isWritten()
				}
			}
		}
	}
	return len(written)+len(opened) > 0
}

func (s *Shadow) isWritten() {
	if s.written.CompareAndSwap(false, true) {
		go s.tellWritten()
	}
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

// MayHaveMissedOpens tells s that the process was away before s watched its files. The next Connect
// then causes a call of OnOpened.
func (s *Shadow) MayHaveMissedOpens() { s.missedOpen.Store(s.watchesOpens.Load()) }

// tellWritten calls OnWritten, if a host is connected.
func (s *Shadow) tellWritten() { s.tell(s.OnWritten) }

// tell calls f, if a host is connected.
func (s *Shadow) tell(f func()) {
	s.mu.Lock()
	if s.closed || s.out == nil {
		f = nil
	}
	s.mu.Unlock()
	if f != nil {
		f()
	}
}

// writes tracks the mapped files that other processes have written or opened.
type writes struct {
	// OnOpened is called when a file passed to watchReaders may have been opened, after the delay
	// readersStay. It must be set before the shadow serves its first call.
	OnOpened     func()
	opened       atomic.Bool
	missedOpen   atomic.Bool // Connect must cause a call of OnOpened
	watchesOpens atomic.Bool // watchReaders was called
	watches      atomic.Bool
	written      atomic.Bool
}

// Succeeds tells s that a mapped file may have been written or opened while old, the previous
// Shadow of the same process, was in charge.
func (s *Shadow) Succeeds(old *Shadow) {
	s.MayHaveMissedOpens()
	if old.outdated() {
		s.isWritten()
	}
}

// outdated reports whether a file that the process has mapped was written after the process left
// home.
func (s *Shadow) outdated() bool {
	if s.watches.Load() && !s.written.Load() {
		watched().look()
	}
	return s.written.Load()
}
