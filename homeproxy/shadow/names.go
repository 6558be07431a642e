package shadow

import (
	"fmt"
	"hash/maphash"
	"log/slog"
	"math"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/namecache"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/samefile"
)

// Hosts cache home's answers about file names (package namecache). Names watches these names at home,
// for all shadows of an agent. Changes are sent to a host before any other frame; see Reader.

// Limits of home's watches, for all hosts together.
const (
	mostNames   = 1 << 16
	mostWatches = 1 << 12 // the smallest default of fs.inotify.max_user_watches is 8192
)

// pushEvery is how long push waits for another frame to carry a change, before it sends the change
// separately.
const pushEvery = 5 * time.Millisecond

// idleNames is how long names are watched while no host is connected.
const idleNames = 10 * time.Minute

// Names watches, at home, the file names about which hosts cache answers.
type Names struct {
	log      *slog.Logger
	session  uint64
	shared   samefile.Mounts
	lessons  chan lesson
	done     chan struct{}
	wake     chan struct{} // wakes push when a host connects
	versions versions

	mu      sync.Mutex
	closed  bool
	tree    *namecache.Tree
	kernel  *kern.Inotify
	readers map[*Reader]bool
	spaces  map[string]*space // mount namespaces
	idle    *time.Timer
	cleared time.Time // when the tree was last cleared at mostWatches
	own     string    // the mount namespace of this agent
}

// space is a mount namespace whose mounts are watched.
type space struct {
	mountinfo int32
	users     int
}

// OpenNames begins to watch names. session must not be 0, and must differ from the sessions of
// earlier agents on this node.
func OpenNames(session uint64, shared samefile.Mounts, log *slog.Logger) (*Names, error) {
	k, err := kern.InotifyOpen()
	if err != nil {
		return nil, err
	}
	own, err := os.Readlink("/proc/self/ns/mnt")
	if err != nil {
		k.Close()
		return nil, err
	}
	n := &Names{log: log, session: session, shared: shared, own: own, lessons: make(chan lesson, 64), done: make(chan struct{}), wake: make(chan struct{}, 1),
		tree: namecache.NewTree(mostNames), kernel: k, readers: map[*Reader]bool{}, spaces: map[string]*space{},
		versions: versions{seed: maphash.MakeSeed()}}
	go n.learn()
	go n.push()
	return n, nil
}

// Close removes all watches. Hosts that are still connected get no more cacheable answers.
func (n *Names) Close() {
	n.mu.Lock()
	was := n.closed
	n.closed = true
	n.mu.Unlock()
	if !was {
		close(n.done)
		n.kernel.Close() // mu is not held: this waits for push, which may be about to lock mu
	}
}

// takeLocked applies the kernel's pending events to the tree. It returns false after Close.
func (n *Names) takeLocked() bool {
	if n.closed {
		return false
	}
	if n.kernel.News(func(e kern.InotifyEvent) { n.tree.Changed(eventOf(e)) }) {
		n.tree.Clear()
	}
	n.releaseLocked()
	return true
}

// releaseLocked removes the watches that the tree no longer needs. It must run before mu is
// released. Otherwise a new watch on the same object could get the same watch descriptor, and be
// removed.
func (n *Names) releaseLocked() {
	for _, wd := range n.tree.Unused() {
		n.kernel.Forget(wd)
	}
}

func eventOf(e kern.InotifyEvent) namecache.Event {
	what := namecache.Changed
	switch {
	case e.Mask&kern.EventsLost != 0:
		what = namecache.Lost
	case e.Mask&kern.WatchEnded != 0:
		what = namecache.Gone
	case e.Mask&kern.NamesChanged != 0:
		what = namecache.Named
	}
	return namecache.Event{WD: e.WD, Name: e.Name, What: what}
}

// push sends changes when no other frame carries them. A guest may poll a cached answer for a
// change without sending any call home.
func (n *Names) push() {
	for {
		select {
		case <-n.done:
			return
		case <-n.wake:
		}
		for first := true; n.kernel.Wait(func() bool { defer func() { first = false }(); return !first || n.late() }) == nil; first = true {
			time.Sleep(pushEvery) // most changes travel with other frames
			n.mu.Lock()
			ok, left := n.takeLocked(), len(n.readers)
			for r := range n.readers {
				if !r.flushing && r.at != n.tree.End() {
					r.flushing = true
					go r.send()
				}
			}
			n.mu.Unlock()
			if !ok {
				return
			}
			if left == 0 {
				break
			}
		}
	}
}

// late reports whether push has work: a host lacks a change, no host is connected, or n is closed.
func (n *Names) late() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.takeLocked() || len(n.readers) == 0 {
		return true
	}
	for r := range n.readers {
		if !r.flushing && r.at != n.tree.End() {
			return true
		}
	}
	return false
}

// Reader reads the change log for one connection to a host that caches answers.
type Reader struct {
	n        *Names
	flush    func()
	at       uint64 // the host's position in the change log
	started  bool
	flushing bool
}

// Read registers a connection. session and at are the position of the host's cache, from
// namecache.Answers.Position. flush must send the result of Reader.News; it is called without locks.
func (n *Names) Read(session, at uint64, flush func()) *Reader {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := &Reader{n: n, flush: flush, at: at}
	if session != n.session {
		// After reporting its position, the host may have cached answers from this agent over
		// another connection. An invalid position makes the first News set All. The host then drops
		// these answers, unless it is already up to date.
		r.at = math.MaxUint64
	}
	n.readers[r] = true
	if n.idle != nil {
		n.idle.Stop()
		n.idle = nil
	}
	select {
	case n.wake <- struct{}{}:
	default:
	}
	return r
}

// News returns the changes to send before the next frame. ok is false if there is nothing to send.
func (r *Reader) News() (news namecache.News, ok bool) {
	r.n.mu.Lock()
	defer r.n.mu.Unlock()
	if !r.n.takeLocked() || r.started && r.at == r.n.tree.End() {
		return namecache.News{}, false
	}
	numbers, all := r.n.tree.Since(r.at)
	r.at, r.started = r.n.tree.End(), true
	return namecache.News{Session: r.n.session, At: r.at, All: all, Numbers: numbers}, true
}

func (r *Reader) send() {
	r.flush()
	r.n.mu.Lock()
	r.flushing = false
	r.n.mu.Unlock()
}

// Close ends the registration.
func (r *Reader) Close() {
	n := r.n
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.readers, r)
	if len(n.readers) == 0 && n.idle == nil && !n.closed {
		n.idle = time.AfterFunc(idleNames, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			if len(n.readers) == 0 && n.takeLocked() {
				n.tree.Clear()
				n.releaseLocked()
			}
		})
	}
}

// looks has the views of a shadow's threads: root, working directory and rights.
type looks struct {
	names *Names      // nil if this agent does not watch names
	keeps atomic.Bool // the connected host caches answers
	// age is incremented at the start and end of each call that may change a thread's root, working
	// directory or rights.
	age    atomic.Uint64
	views  map[id.HomePID]*view // Names.mu guards it
	spaces map[string]bool      // the mount namespaces of its threads; Names.mu guards it
	gone   bool                 // the shadow is closed; Names.mu guards it
	shares atomic.Int32         // working directory sharing: unknown, isAlone or isShared
}

// view is the context in which a thread resolves paths: root, working directory and rights.
type view struct {
	tid id.HomePID
	age uint64
	rights
	root, cwd *namecache.Place // cwd is nil if it cannot be known
	rootID    uint64
	cwdID     uint64
}

// ticket tracks a call whose answer the host may cache.
type ticket struct {
	namecache.Ticket
	age  uint64
	view *view
}

// KeepNames sets the Names that s uses. It must be called before s serves its first call.
func (s *Shadow) KeepNames(n *Names) { s.looks.names = n }

// HostKeeps records whether the connected host caches answers.
func (s *Shadow) HostKeeps(yes bool) { s.looks.keeps.Store(yes) }

// askLocked returns a ticket for a call of thread tid if the host may cache its answer, and nil
// otherwise.
func (s *Shadow) askLocked(tid id.HomePID, req homeproxy.Request) *ticket {
	l := &s.looks
	if namecache.MovesView(req.Nr) {
		l.age.Add(1)
		return nil
	}
	if l.names == nil || !l.keeps.Load() || len(req.In) == 0 {
		return nil
	}
	c, ok := namecache.CallOf(req.Nr, req.Args)
	if !ok {
		return nil
	}
	path := req.In[0].Data
	q, ok := c.On(string(path[:max(len(path)-1, 0)]))
	if !ok || q.Op == namecache.Open && !s.ownsDescriptorsLocked() { // another process could take the last descriptor
		return nil
	}
	n, age := l.names, l.age.Load()
	n.mu.Lock()
	defer n.mu.Unlock()
	v := l.views[tid]
	if v == nil || v.age != age || !v.fits(q) {
		n.teachLocked(lesson{s: s, tid: tid, q: q})
		return nil
	}
	if q.Op == namecache.Access && !v.plain {
		return nil
	}
	k := n.tree.Ask(v.root, v.cwd, q)
	n.tree.Trim()
	if k.Need.Learnable() && k.End() == nil {
		n.teachLocked(lesson{s: s, tid: tid, q: q, view: v})
	}
	return &ticket{k, age, v}
}

// base returns the /proc path of the root directory of v's thread. pid is the thread's process.
func (v *view) base(pid int) string { return rootOf(pid, v.tid) }

func rootOf(pid int, tid id.HomePID) string { return fmt.Sprintf("/proc/%d/task/%d/root", pid, tid) }

// fits reports whether v has the valid root, and if needed the working directory, to resolve q.
func (v *view) fits(q namecache.Question) bool {
	return v.root.Alive() && (q.Absolute() || v.cwd != nil && v.cwd.Alive())
}

// vouchLocked returns the Vouch with which the host may cache the answer of j, or nil.
func (s *Shadow) vouchLocked(j *job, ret int64, out []homeproxy.Blob) *namecache.Vouch {
	l := &s.looks
	if namecache.MovesView(j.Nr) {
		l.age.Add(1)
	}
	if j.ask == nil || j.ask.age != l.age.Load() {
		return nil
	}
	var data []byte
	if len(out) > 0 {
		data = out[0].Data
	}
	n, v := l.names, j.ask.view
	if j.ask.WantsLook(ret) { // the call has just resolved this path, so look needs no disk access
		_ = n.look(s.PID, v.base(s.PID), j.ask.End())
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	numbers, need, at := n.tree.Vouch(j.ask.Ticket, ret, data)
	if need.Learnable() && j.ask.End() != nil {
		n.teachLocked(lesson{s: s, tid: v.tid, need: need, at: at, view: v})
	}
	if !v.root.Alive() {
		return nil
	}
	return &namecache.Vouch{At: n.tree.End(), Root: v.rootID, Cwd: v.cwdID, Numbers: numbers}
}

// stopLooking releases the views of s and its references to mount namespaces.
func (s *Shadow) stopLooking() {
	n := s.looks.names
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	s.looks.views, s.looks.gone = nil, true
	for id := range s.looks.spaces {
		n.leaveLocked(id)
	}
	s.looks.spaces = nil
}

// forgetView drops the view of tid when a thread is created, because an earlier thread may have had
// the same TID.
func (s *Shadow) forgetView(tid id.HomePID) {
	if n := s.looks.names; n != nil {
		n.mu.Lock()
		delete(s.looks.views, tid)
		n.mu.Unlock()
	}
}
