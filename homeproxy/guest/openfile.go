package guest

import (
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/known"
	"mosix/internal/kern"
	"mosix/internal/mem"
)

// Home tells this host the attributes and parts of files that a guest has open only for reading. So
// fstat, pread and isatty are answered here, until another process opens the file.

// openFile is a file that a guest has open.
type openFile struct {
	*homeproxy.OpenFile
	trust  *known.Trust
	reader *known.Reader // nil: its content is not cached
	shared sharedFile    // blank: home sends the content
	until  time.Time     // when the attributes of a volatile file expire; zero for other files
	early  bool          // home has told about it with the answer to open …
	used   bool          // … and that was of use
}

func (f *openFile) volatile() bool { return !f.until.IsZero() }

// openFiles has the cached state of a guest's descriptors. Guest.mu guards it.
type openFiles struct {
	files   map[int32]*openFile
	refused map[int32]time.Time // home has not told anything about them
	age     uint64              // raised when a call begins, and when it ends, that may replace a descriptor
	early   bool                // the program asks about the files that it opens: home tells with the answer to open
	fetches known.Fetches       // from home
	shared  sharedReads

	positions map[int32]*position
	errands   []*errand     // calls that no thread waits for
	waiting   []waitingCall // until another thread's call, an errand or a fetch has ended
	closing   bool          // the guest is about to be stopped: home gets all positions
}

// askAgain is how long home is not asked about a descriptor of which it has told nothing.
const askAgain = time.Second

// askFile makes the request of c ask for the file's attributes, block and position. The caller holds mu.
func (g *Guest) askFile(c *call, req *homeproxy.Request) {
	o, args := &g.names.open, c.c.Args
	if g.names.session == 0 || !homeproxy.Opens(c.nr) && !homeproxy.UsesFile(c.nr, args) {
		return
	}
	fd := int32(args[0])
	f := o.files[fd]
	_, reads := homeproxy.BlockOf(c.nr, args)
	switch {
	case homeproxy.Opens(c.nr):
		req.File, req.Block = o.early, o.early
	case f == nil && time.Since(o.refused[fd]) > askAgain:
		req.File, req.Block = true, reads
	}
	req.Position = req.File && homeproxy.Opens(c.nr) || homeproxy.MovesPosition(c.nr) && (req.File || f != nil)
	req.Position = req.Position && g.takesPositions()
	req.Shared = (req.File || req.Position) && len(g.names.answers.shared) > 0
}

// learnFile stores the attributes and the block of a file from the result of c. The caller holds mu.
func (g *Guest) learnFile(c *call, res homeproxy.Result) {
	o := &g.names.open
	if c.c == nil || !c.req.File || res.Ret < 0 {
		return
	}
	fd := int32(c.c.Args[0])
	if homeproxy.Opens(c.nr) {
		fd = int32(res.Ret)
	}
	g.forgetFile(fd)
	// Of a file that is new to home, its first read changes the attributes: ask again then.
	if !g.openedFile(fd, c, res.File) && !homeproxy.Opens(c.nr) {
		if o.refused == nil || len(o.refused) > 1000 {
			o.refused = map[int32]time.Time{}
		}
		o.refused[fd] = time.Now()
	}
	f, cache := o.files[fd], &g.names.answers.files
	if f == nil || res.File.Version == 0 || !cache.open() {
		return
	}
	f.reader = &known.Reader{Content: known.Content{Home: string(g.Process.Home), Session: g.names.session, Version: res.File.Version, Size: f.Size()}}
	// Guests of all users share the cache. So it takes only data that home's agent has read, and never
	// res.Out: a user can change the memory of a shadow.
	if off, reads := homeproxy.BlockOf(c.req.Nr, c.req.Args); reads {
		cache.put(f.reader.Content, off, res.File.Block)
	}
}

// openedFile stores the attributes of the file behind descriptor fd. It returns false if home does not
// vouch for it.
func (g *Guest) openedFile(fd int32, c *call, f *homeproxy.File) bool {
	n := &g.names
	if f == nil || f.Number == 0 || c.files != n.open.age || n.session == 0 {
		return false
	}
	is := homeproxy.NewOpenFile(f)
	a := n.answers
	a.mu.Lock()
	defer a.mu.Unlock()
	trust := a.all.Trust(string(g.Process.Home), n.session, f.At, f.Number, kern.Now(kern.ClockBoottime))
	if is == nil || trust == nil {
		trust.Release()
		return trust == nil // home has just reported a change: it may be asked again at once
	}
	if n.open.files == nil {
		n.open.files = map[int32]*openFile{}
	}
	n.open.early = true
	file := &openFile{OpenFile: is, trust: trust, early: homeproxy.Opens(c.nr)}
	if a.shared.Of(f.Path) != "" {
		file.shared = sharedFile{f.Path, f.Identity()}
	}
	if f.Volatile {
		file.until = c.started.Add(volatileLife)
	}
	n.open.files[fd] = file
	return true
}

// trusted returns the cached attributes of a descriptor if they are still valid, or nil. The caller holds mu.
func (g *Guest) trusted(fd int32) *homeproxy.OpenFile {
	n := &g.names
	f := n.open.files[fd]
	if f == nil || n.session == 0 || f.volatile() && time.Now().After(f.until) {
		return nil
	}
	n.answers.mu.Lock()
	defer n.answers.mu.Unlock()
	if !f.trust.Holds(n.session, kern.Now(kern.ClockBoottime)) {
		return nil
	}
	return f.OpenFile
}

// forgetFile forgets the file behind descriptor fd. The caller holds mu.
func (g *Guest) forgetFile(fd int32) {
	o := &g.names.open
	delete(o.refused, fd)
	if f := o.files[fd]; f != nil {
		o.early = o.early && (f.used || !f.early)
		delete(o.files, fd)
		a := g.names.answers
		if f.reader != nil {
			a.files.close()
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		f.trust.Release()
	}
}

// forgetFiles forgets all descriptors. The caller holds mu.
func (g *Guest) forgetFiles() {
	for fd := range g.names.open.files {
		g.forgetFile(fd)
	}
	clear(g.names.open.refused)
}

// replacesFiles is called when the call c is sent home, and when its result comes. It forgets the
// descriptors that c may replace, or let other processes replace. The caller holds mu.
func (g *Guest) replacesFiles(c *call) {
	shares := c.wish != nil && c.wish.SharesDescriptors()
	if fd, all := homeproxy.Shares(c.nr, c.req.Args); (fd >= 0 || all) && (c.wish == nil || !c.wish.Thread) {
		g.names.open.age++
	}
	if !homeproxy.Replaces(c.nr) && !shares {
		return
	}
	g.names.open.age++
	if fd, one := homeproxy.Replaced(c.req.Nr, c.req.Args); one && !shares {
		g.forgetFile(fd)
		return
	}
	g.forgetFiles()
}

// answersFile answers a call about an open file here, if what home has said of it is still true. It
// reports whether it did. The caller holds mu.
func (g *Guest) answersFile(c *call, n *kern.Notif) bool {
	args := n.Args
	fd := int32(args[0])
	f := g.names.open.files[fd]
	if f == nil || c.restart {
		return false
	}
	isatty := homeproxy.AsksTerminal(c.nr, args) && !f.volatile()
	if !isatty && !homeproxy.AsksFile(c.nr, args) {
		return false
	}
	if homeproxy.NeedsEmptyPath(c.nr) {
		var b [1]byte
		if got, err := g.ReadMemory(mem.Addr(args[1]), b[:]); err != nil || got != 1 || b[0] != 0 {
			return false
		}
	}
	if g.trusted(fd) == nil {
		g.forgetFile(fd) // so that home is asked again
		return false
	}
	f.used = true
	if isatty {
		g.reply(c, -int64(kern.ENOTTY))
		return true
	}
	out, at, ok := f.Stat(c.nr, args)
	if !ok {
		return g.readsCacheLocked(c, n, f)
	}
	if got, err := g.WriteMemory(mem.Addr(at), out); err != nil || got < len(out) {
		return false // home's kernel says how that ends
	}
	g.reply(c, 0)
	return true
}
