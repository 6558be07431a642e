package shadow

import (
	"fmt"
	"log/slog"
	"math"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/known"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/twin"
)

// Hosts keep home's answers about names (package known). Names watches these names at home, for all
// shadows of an agent. What has changed goes to a host in front of every other frame, see Reader.

// Limits of home's watches, for all hosts together.
const (
	mostNames   = 1 << 16
	mostWatches = 1 << 12 // the kernel's smallest default for a user is 8192
)

// pushEvery is the pause between two looks for news that no other frame takes along.
const pushEvery = 5 * time.Millisecond

// idleNames is how long names are watched while no host is connected.
const idleNames = 10 * time.Minute

// Names watches names at home.
type Names struct {
	log     *slog.Logger
	session uint64
	shared  twin.Mounts
	lessons chan lesson
	done    chan struct{}
	wake    chan struct{} // a host has connected

	mu           sync.Mutex
	closed       bool
	tree         *known.Tree
	kernel       *kern.NameWatch
	readers      map[*Reader]bool
	spaces       map[string]*space // mount namespaces
	idle         *time.Timer
	cleared      time.Time       // when there were too many watches
	disks        map[uint64]bool // results of isOnDisk, by mount; forgotten when mounts change
	mountChanges int
	own          string // the mount namespace of this agent
}

// space is a mount namespace of which the mounts are watched.
type space struct {
	mountinfo int32
	users     int
}

// OpenNames begins to watch names. session must differ from that of earlier agents of this node, and
// must not be 0.
func OpenNames(session uint64, shared twin.Mounts, log *slog.Logger) (*Names, error) {
	k, err := kern.NameWatchOpen()
	if err != nil {
		return nil, err
	}
	own, err := os.Readlink("/proc/self/ns/mnt")
	if err != nil {
		k.Close()
		return nil, err
	}
	n := &Names{log: log, session: session, shared: shared, own: own, lessons: make(chan lesson, 64), done: make(chan struct{}), wake: make(chan struct{}, 1),
		tree: known.NewTree(mostNames), kernel: k, readers: map[*Reader]bool{}, spaces: map[string]*space{}, disks: map[uint64]bool{}}
	go n.learn()
	go n.push()
	return n, nil
}

// Close ends the watching. Hosts that are still connected get no more answers to keep.
func (n *Names) Close() {
	n.mu.Lock()
	was := n.closed
	n.closed = true
	n.mu.Unlock()
	if !was {
		close(n.done)
		n.kernel.Close() // without mu: it waits for push, which may be about to lock that
	}
}

// takeLocked takes the pending events of the kernel. It returns false after Close.
func (n *Names) takeLocked() bool {
	if n.closed {
		return false
	}
	if n.kernel.News(func(e kern.NameEvent) { n.tree.Changed(eventOf(e)) }) {
		n.tree.Clear()
		n.mountChanges++
		clear(n.disks)
	}
	n.releaseLocked()
	return true
}

// releaseLocked ends the watches that the tree no longer needs. Between this and a new watch on the
// same object mu must not be released: both have the same number.
func (n *Names) releaseLocked() {
	for _, wd := range n.tree.Unused() {
		n.kernel.Forget(wd)
	}
}

func eventOf(e kern.NameEvent) known.Event {
	what := known.Written
	switch {
	case e.Mask&kern.EventsLost != 0:
		what = known.Lost
	case e.Mask&kern.WatchEnded != 0:
		what = known.Gone
	case e.Mask&kern.NamesChanged != 0:
		what = known.Named
	case e.Mask&kern.AttrsChanged != 0:
		what = known.Changed
	case e.Mask&kern.FileOpened != 0:
		what = known.Opened
	}
	return known.Event{WD: e.WD, Name: e.Name, What: what}
}

// push sends news that no other frame takes along: a guest may wait for a change without asking home
// for anything else.
func (n *Names) push() {
	for {
		select {
		case <-n.done:
			return
		case <-n.wake:
		}
		for first := true; n.kernel.Wait(func() bool { defer func() { first = false }(); return !first || n.late() }) == nil; first = true {
			time.Sleep(pushEvery) // most news travel with other frames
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

// late reports whether a host has not been told of a change yet.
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

// Reader is the connection of a host that keeps answers.
type Reader struct {
	n        *Names
	flush    func()
	at       uint64 // position in the log that the host has
	started  bool
	flushing bool
}

// Read registers a connection. session and at say what the host has, as known.Answers.Position
// returns it. flush must send what News returns; it is called without locks.
func (n *Names) Read(session, at uint64, flush func()) *Reader {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := &Reader{n: n, flush: flush, at: at}
	if session != n.session {
		// The host may have got answers of this agent by another connection since it said this. It
		// drops them if its news are older than the first of this connection.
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

// News returns the changes to send before the next frame. ok is false if there is nothing.
func (r *Reader) News() (news known.News, ok bool) {
	r.n.mu.Lock()
	defer r.n.mu.Unlock()
	if !r.n.takeLocked() || r.started && r.at == r.n.tree.End() {
		return known.News{}, false
	}
	numbers, all := r.n.tree.Since(r.at)
	r.at, r.started = r.n.tree.End(), true
	return known.News{Session: r.n.session, At: r.at, All: all, Numbers: numbers}, true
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
	names *Names      // nil: no answers are kept
	keeps atomic.Bool // the host that is connected keeps answers
	// age is raised when a call begins, and when it ends, that may change the root, directory or
	// rights of a thread.
	age    atomic.Uint64
	views  map[id.HomePID]*view // Names.mu guards it
	spaces map[string]bool      // the mount namespaces of its threads; Names.mu guards it
	gone   bool                 // the shadow is closed; Names.mu guards it
	shares atomic.Int32         // whether other processes use its working directory: unknown, isAlone, isShared
}

// view is how a thread looks at names.
type view struct {
	tid       id.HomePID
	age       uint64
	plain     bool         // see rightsOf
	root, cwd *known.Place // cwd is nil if it cannot be known
	rootID    uint64
	cwdID     uint64
}

// ticket belongs to a call whose answer the host may keep.
type ticket struct {
	known.Ticket
	age  uint64
	view *view
}

// KeepNames sets the watcher of names. It is called before the shadow serves.
func (s *Shadow) KeepNames(n *Names) { s.looks.names = n }

// HostKeeps says whether the host that is connected keeps answers.
func (s *Shadow) HostKeeps(yes bool) { s.looks.keeps.Store(yes) }

// askLocked prepares the call of a thread whose answer the host may keep. It returns nil for others.
func (s *Shadow) askLocked(tid id.HomePID, req homeproxy.Request) *ticket {
	l := &s.looks
	if known.MovesView(req.Nr) {
		l.age.Add(1)
		return nil
	}
	if l.names == nil || !l.keeps.Load() || len(req.In) == 0 {
		return nil
	}
	c, ok := known.CallOf(req.Nr, req.Args)
	if !ok {
		return nil
	}
	path := req.In[0].Data
	q, ok := c.On(string(path[:max(len(path)-1, 0)]))
	if !ok {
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
	if q.Op == known.Access && !v.plain {
		return nil
	}
	k := n.tree.Ask(v.root, v.cwd, q)
	n.tree.Trim()
	if k.Need.Learnable() && k.End() == nil {
		n.teachLocked(lesson{s: s, tid: tid, q: q, view: v})
	}
	return &ticket{k, age, v}
}

// base returns the path by which this agent can reach the root directory of the thread, which
// belongs to process pid.
func (v *view) base(pid int) string { return rootOf(pid, v.tid) }

func rootOf(pid int, tid id.HomePID) string { return fmt.Sprintf("/proc/%d/task/%d/root", pid, tid) }

// fits reports whether v is complete enough for q.
func (v *view) fits(q known.Question) bool {
	return v.root.Alive() && (q.Absolute() || v.cwd != nil && v.cwd.Alive())
}

// vouchLocked returns the Vouch with which the host may cache the answer of j, or nil.
func (s *Shadow) vouchLocked(j *job, ret int64, out []homeproxy.Blob) *known.Vouch {
	l := &s.looks
	if known.MovesView(j.nr) {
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
	if j.ask.WantsLook(ret) { // the call has just been there, so this does not wait for a disk
		_ = n.look(s.PID, v.base(s.PID), j.ask.End())
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	numbers, need, at := n.tree.Vouch(j.ask.Ticket, ret, data, kern.Now(kern.ClockRealtime))
	if need.Learnable() && j.ask.End() != nil {
		n.teachLocked(lesson{s: s, tid: v.tid, need: need, at: at, view: v})
	}
	if !v.root.Alive() {
		return nil
	}
	return &known.Vouch{At: n.tree.End(), Root: v.rootID, Cwd: v.cwdID, Numbers: numbers}
}

// stopLooking gives up what Names has for s.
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

// forgetView is called when a thread has been created: an earlier one may have had its number.
func (s *Shadow) forgetView(tid id.HomePID) {
	if n := s.looks.names; n != nil {
		n.mu.Lock()
		delete(s.looks.views, tid)
		n.mu.Unlock()
	}
}
