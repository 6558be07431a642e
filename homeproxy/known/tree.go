package known

import (
	"slices"
	"strings"
)

// Kind is the type of the object behind a name.
type Kind uint8

// The kinds.
const (
	Unseen    Kind = iota // home has not looked there yet
	Missing               // nothing
	Directory             //
	Link                  // a symbolic link
	File                  // a regular file
	Other                 // a device, pipe or socket: its times change without an event
	Foreign               // it is on a file system that can change without an event
)

// Aspect is a property of a name on which answers depend.
type Aspect uint8

// The aspects. A change of one also changes those after it.
const (
	Existence  Aspect = iota // the object behind the name
	Rights                   // its owner and permissions
	Attributes               // the result of stat
	aspects
)

// Place is a name in a directory, or a root directory.
type Place struct {
	parent   *Place // nil: a root
	name     string
	next     *Place            // another name that is the same without regard to case
	children map[string]*Place // by fold(name)
	kind     Kind
	target   string // of a Link; "": not read yet
	times    Times
	watch    *watch // on the object at this name: for a directory, also on its names
	sole     bool   // a File: no process had it open for writing, and none has opened it since
	written  bool   // a File: a process has it open for writing
	numbers  [aspects]uint64
	version  uint64 // of the content of a File; 0: none was given since the last change
	stamp    string // its size and times when it got the version
	age      uint64 // raised by each change of the object and when a watch on it begins
	dead     bool   // the name has changed: another Place replaces this one
}

// watch is an inotify watch. An object can have several names.
type watch struct {
	wd     int32
	places []*Place
}

// Tree has the names that home watches, and a log of their changes. It is not safe for concurrent
// use.
type Tree struct {
	most    int // places
	places  int
	roots   map[string]*Place
	watches map[int32]*watch
	unused  []int32
	views   map[string]uint64
	last    uint64   // the last number that was given
	files   []string // identities of the places of File, the oldest first
	log     []uint64 // numbers that are no longer valid; 0: all
	logAt   uint64   // position of the first entry of log
}

// maxLog is how many changes a host may miss before it has to forget everything.
const maxLog = 4096

// NewTree returns an empty Tree for at most so many names.
func NewTree(most int) *Tree {
	return &Tree{most: most, roots: map[string]*Place{}, watches: map[int32]*watch{}, views: map[string]uint64{}}
}

// Root returns the root directory with the identity id.
func (t *Tree) Root(id string) *Place {
	p := t.roots[id]
	if p == nil {
		p = &Place{kind: Directory}
		t.roots[id] = p
		t.places++
	}
	return p
}

// File returns the place of an open file, whatever its names are.
func (t *Tree) File(id string) *Place {
	if t.roots[id] == nil {
		if t.files = append(t.files, id); len(t.files) > mostFiles {
			if old := t.roots[t.files[0]]; old != nil {
				t.uproot(old)
				delete(t.roots, t.files[0])
			}
			t.files = t.files[1:]
		}
	}
	p := t.Root(id)
	p.kind = File
	return p
}

// mostFiles is how many open files are watched.
const mostFiles = 1024

// Content returns the number on which the content and attributes of the file p depend. The watch wd on
// it reports each process that opens it, and none has it open for writing now.
func (t *Tree) Content(p *Place, wd int32) uint64 {
	w := t.watches[wd]
	if w == nil {
		w = &watch{wd: wd}
		t.watches[wd] = w
	}
	if p.watch != w {
		t.unwatch(p)
		p.watch = w
		w.places = append(w.places, p)
	}
	return t.number(p, Attributes)
}

// Version returns a number for the content of the open file id, or 0 if it is not watched. stamp has
// its size and times of change. Unlike the number of Content, the version stays when the file is
// opened for reading.
//
// The caller has found that no process has the file open for writing, and has then passed all events to
// Changed. So the close of each earlier writer has ended the old version.
func (t *Tree) Version(id, stamp string) uint64 {
	p := t.roots[id]
	if p == nil || p.watch == nil {
		return 0
	}
	if p.version == 0 || p.stamp != stamp {
		t.last++
		p.version, p.stamp = t.last, stamp
	}
	return p.version
}

// HasVersion reports whether the open file id still has the given version.
func (t *Tree) HasVersion(id string, version uint64) bool {
	return version != 0 && t.roots[id] != nil && t.roots[id].version == version
}

// IsWatched reports whether a place depends on the watch wd.
func (t *Tree) IsWatched(wd int32) bool { return t.watches[wd] != nil }

// View returns a number for id, which says from where and with which rights a thread looks at names.
func (t *Tree) View(id string) uint64 {
	n := t.views[id]
	if n == 0 {
		t.last++
		t.places++
		n = t.last
		t.views[id] = n
	}
	return n
}

// Path returns the path of p from its root, without a link in it.
func (p *Place) Path() string {
	if p.parent == nil {
		return "/"
	}
	var parts []string
	for ; p.parent != nil; p = p.parent {
		parts = append(parts, p.name)
	}
	slices.Reverse(parts)
	return "/" + strings.Join(parts, "/")
}

// Number returns a number for p. No other place ever has the same.
func (t *Tree) Number(p *Place) uint64 { return t.number(p, Existence) }

// Kind returns the type of the object at p.
func (p *Place) Kind() Kind { return p.kind }

// Alive reports whether nothing has changed the name since p was made.
func (p *Place) Alive() bool { return !p.dead }

// Parent returns the directory of p; nil for a root.
func (p *Place) Parent() *Place { return p.parent }

// Name returns the last component of the path of p.
func (p *Place) Name() string { return p.name }

// fold returns a key that is the same for all names that a file system without regard to case may
// take for name. ok is false if this cannot be told.
func fold(name string) (key string, ok bool) {
	for i := range len(name) {
		if name[i] >= 0x80 {
			return "", false
		}
	}
	return strings.ToLower(name), true
}

// child returns the place of name in the directory p, or nil if it cannot be known.
func (t *Tree) child(p *Place, name string) *Place {
	key, ok := fold(name)
	if !ok || len(name) > maxName {
		return nil
	}
	for c := p.children[key]; c != nil; c = c.next {
		if c.name == name {
			return c
		}
	}
	if p.children == nil {
		p.children = map[string]*Place{}
	}
	c := &Place{parent: p, name: name, next: p.children[key]}
	p.children[key] = c
	t.places++
	return c
}

// Saw records the type of the object at p. It was looked up after the directory of p was watched. For a root,
// kind says whether its file system can be watched.
func (t *Tree) Saw(p *Place, kind Kind, times Times) {
	if !p.dead && (p.kind == Unseen || p.parent == nil) {
		p.kind, p.times = kind, times
	}
}

// LeadsTo records the content of the link at p.
func (t *Tree) LeadsTo(p *Place, target string) { p.target = target }

// Watched records the watch wd on the object at p. sole says that no process has the object open for
// writing, and that the watch reports the next that opens it.
func (t *Tree) Watched(p *Place, wd int32, sole bool) {
	w := t.watches[wd]
	if w == nil {
		w = &watch{wd: wd}
		t.watches[wd] = w
	}
	if p.dead {
		t.release(w)
		return
	}
	if p.watch != w {
		t.unwatch(p)
		p.watch = w
		w.places = append(w.places, p)
	}
	for _, x := range w.places {
		if x.sole, x.written = sole, false; !sole { // the new watch may have missed an open
			t.forget(x, Attributes)
		}
		x.age++
	}
}

// IsWritten records that a process has the file at p open for writing. Its attributes may change
// without an event until the process writes or closes it.
func (t *Tree) IsWritten(p *Place) { p.written = true }

func (t *Tree) unwatch(p *Place) {
	if w := p.watch; w != nil {
		p.watch, p.version = nil, 0
		w.places = slices.DeleteFunc(w.places, func(x *Place) bool { return x == p })
		t.release(w)
	}
}

// release gives up a watch that no place needs.
func (t *Tree) release(w *watch) {
	if len(w.places) == 0 && t.watches[w.wd] == w {
		delete(t.watches, w.wd)
		t.unused = append(t.unused, w.wd)
	}
}

// Unused returns the watches that are no longer needed, and forgets them.
func (t *Tree) Unused() []int32 {
	wds := t.unused
	t.unused = nil
	return wds
}

// Watches returns the number of watches.
func (t *Tree) Watches() int { return len(t.watches) }

// Event is an inotify event of a watched object.
type Event struct {
	WD   int32
	Name string // in a directory: the name that has changed; else ""
	What What
}

// What says what has happened.
type What uint8

// The events.
const (
	Named   What = iota // a name was made, removed or replaced
	Changed             // rights, owner, times or links of the object were changed
	Written             // its content was
	Opened              // it was opened
	Gone                // the object was removed or moved, or the kernel has ended the watch
	Lost                // events are missing
)

// Changed takes an event of the kernel.
func (t *Tree) Changed(e Event) {
	w := t.watches[e.WD]
	switch {
	case e.What == Lost:
		t.Clear()
		return
	case w == nil:
		return
	}
	for _, p := range slices.Clone(w.places) {
		switch e.What {
		case Named:
			t.named(p, e.Name)
			t.forget(p, Attributes)
		case Changed:
			if e.Name != "" { // whether a link can be followed may depend on its owner
				if key, ok := fold(e.Name); !ok || p.children[key] != nil && p.children[key].kind == Link {
					t.named(p, e.Name)
				}
			} else {
				t.forget(p, Rights)
				for _, c := range p.children { // a path below it may need other rights now
					t.dropAll(c)
				}
				p.children = nil
			}
		case Written:
			p.written, p.version = false, 0
			t.forget(p, Attributes)
		case Opened:
			p.sole = false
			t.forget(p, Attributes)
		case Gone:
			t.drop(p)
		}
	}
	if e.What == Gone {
		t.release(w)
	}
}

// named drops what is known of a name in the directory p.
func (t *Tree) named(p *Place, name string) {
	key, ok := fold(name)
	if !ok {
		for _, c := range p.children {
			t.dropAll(c)
		}
		p.children = nil
		return
	}
	t.dropAll(p.children[key])
	delete(p.children, key)
}

// drop removes p and all below it. A root only loses what is below it.
func (t *Tree) drop(p *Place) {
	if p.parent != nil && !p.dead {
		t.named(p.parent, p.name)
		return
	}
	t.forget(p, Existence)
	for _, c := range p.children {
		t.dropAll(c)
	}
	p.children = nil
	t.unwatch(p)
}

// dropAll removes c, the names that are linked to it, and all below them. The caller removes them
// from their directory.
func (t *Tree) dropAll(c *Place) {
	for ; c != nil; c = c.next {
		c.dead = true
		t.places--
		t.forget(c, Existence)
		t.unwatch(c)
		for _, x := range c.children {
			t.dropAll(x)
		}
		c.children = nil
	}
}

// forget makes the numbers of p from the aspect a on invalid.
func (t *Tree) forget(p *Place, a Aspect) {
	p.age++
	for ; a < aspects; a++ {
		if p.numbers[a] != 0 {
			t.note(p.numbers[a])
			p.numbers[a] = 0
		}
	}
}

func (t *Tree) note(number uint64) {
	t.log = append(t.log, number)
	if len(t.log) >= 2*maxLog {
		t.logAt += maxLog
		t.log = append(t.log[:0], t.log[maxLog:]...)
	}
}

// Clear forgets everything. All hosts must do the same.
func (t *Tree) Clear() {
	t.ClearRoots("")
	t.files = nil
	clear(t.views)
	t.places = 0
	t.note(0)
}

// ClearRoots forgets all roots whose identity begins with prefix.
func (t *Tree) ClearRoots(prefix string) {
	for id, p := range t.roots {
		if strings.HasPrefix(id, prefix) {
			t.uproot(p)
			delete(t.roots, id)
		}
	}
}

func (t *Tree) uproot(p *Place) {
	t.drop(p)
	p.dead = true
	t.places--
}

// Trim forgets everything if there are too many names.
func (t *Tree) Trim() {
	if t.places > t.most {
		t.Clear()
	}
}

// End returns the position behind the last entry of the log.
func (t *Tree) End() uint64 { return t.logAt + uint64(len(t.log)) }

// Since returns the log from position at on. all says that the log no longer has these entries, or
// that one of them concerns everything.
func (t *Tree) Since(at uint64) (numbers []uint64, all bool) {
	if at < t.logAt || at > t.End() {
		return nil, true
	}
	numbers = t.log[at-t.logAt:]
	if slices.Contains(numbers, 0) {
		return nil, true
	}
	return slices.Clone(numbers), false
}
