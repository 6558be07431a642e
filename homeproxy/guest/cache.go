package guest

import (
	"sync"

	"mosix/homeproxy"
	"mosix/homeproxy/namecache"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/samefile"
	"mosix/internal/wire"
)

// Answers is this host's cache of names and files, for all its guests.
type Answers struct {
	stable fileCache
	brief  fileCache // for content that is not stable, which would only evict other blocks
	shared samefile.Mounts

	mu  sync.RWMutex
	all *namecache.Answers
}

// Sizes of the cached answers about names, and of Answers.brief, in bytes.
const answersSize, briefSize = 32 << 20, 8 << 20

// NewAnswers returns an empty cache. It holds up to fileBytes bytes of file content.
func NewAnswers(fileBytes int, shared samefile.Mounts) *Answers {
	a := &Answers{shared: shared, all: namecache.NewAnswers(answersSize)}
	a.stable, a.brief = fileCache{of: a, size: max(fileBytes, namecache.BlockSize)}, fileCache{of: a, size: briefSize}
	return a
}

// Keeps returns the host's position in home's log of changes, for the Attach frame. A nil Answers
// caches nothing.
func (a *Answers) Keeps(home id.Node) wire.KeepsBody {
	if a == nil {
		return wire.KeepsBody{}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	session, at := a.all.Position(string(home))
	return wire.KeepsBody{Yes: true, Session: session, At: at}
}

// homeCache implements files.Cache: it is the part of Answers that belongs to one home.
type homeCache struct {
	*Answers // nil: nothing is cached
	home     string
	session  uint64 // session of the connected home agent; 0: no cached answer may be used
	used     usedNames
}

// KeepNames makes g use the answers in a, which may be nil. It is called before Serve.
func (g *Guest) KeepNames(a *Answers) { g.cache = homeCache{Answers: a, home: string(g.Process.Home)} }

// Forget applies home's report of changes. It must be called before any later frame is handled.
// After the first report, the guest may use the cached answers.
func (g *Guest) Forget(b wire.ForgetBody) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := &g.cache
	if c.Answers == nil {
		return
	}
	c.mu.Lock()
	c.all.Forget(c.home, namecache.News{Session: b.Session, At: b.At, All: b.All, Numbers: b.Numbers})
	c.mu.Unlock()
	if c.session != b.Session {
		c.session = b.Session
		g.table.UseCache(c)
	}
	if g.machine.IsProtected() && (b.All || len(b.Numbers) > 0) {
		g.checkUsedNamesLocked()
	}
}

// HomeAnswered records that home has answered a request of this host. at is the time of the
// request, in ns of CLOCK_BOOTTIME.
func (g *Guest) HomeAnswered(at int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c := &g.cache; c.session != 0 {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.all.Heard(c.home, c.session, at)
	}
}

// Disconnected records that the guest's connection to home is lost. Home cannot report changes
// without it, so the guest stops using the cache.
func (g *Guest) Disconnected() {
	g.mu.Lock()
	defer g.unlock()
	g.cache.session = 0
	g.table.Connect(false)
	g.machine.Disconnected()
	g.wakeLocked() // reads that wait for the dropped fetches are forwarded
}

// now returns the time for the caches, in ns of CLOCK_BOOTTIME.
func now() int64 { return kern.Now(kern.ClockBoottime) }

func (c *homeCache) Name(view namecache.Vouch, q namecache.Question) (ret int64, out []byte, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ret, out, ok = c.all.Get(c.home, c.session, view, q, now())
	if ok {
		c.used.add(view, q)
	}
	return ret, out, ok
}

func (c *homeCache) PutName(v namecache.Vouch, q namecache.Question, ret int64, out []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all.Put(c.home, c.session, v, q, ret, out, now())
}

func (c *homeCache) Content(f *homeproxy.File) namecache.Content {
	return namecache.Content{Home: c.home, Session: c.session, Version: f.Version, Size: f.Size(), Stable: f.Stable}
}

func (c *homeCache) filesOf(of namecache.Content) *fileCache {
	if of.Stable {
		return &c.stable
	}
	return &c.brief
}

func (c *homeCache) Blocks(of namecache.Content, f func(*namecache.Blocks)) { c.filesOf(of).view(f) }

func (c *homeCache) PutBlocks(of namecache.Content, off int64, data []byte) {
	c.filesOf(of).put(of, off, data)
}

func (c *homeCache) Shared(path string) bool {
	return len(c.shared) > 0 && (path == "" || c.shared.Of(path) != "")
}
