package files

import (
	"bytes"
	"slices"

	"mosix/homeproxy"
	"mosix/homeproxy/namecache"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/mem"
)

// names is a guest's state for using the cached answers about paths.
type names struct {
	views map[id.HomePID]namecache.Vouch // root, working directory and rights of each thread
	// spare says that the process has a free descriptor. Otherwise an open may fail with EMFILE,
	// before the kernel looks at its path.
	spare  bool
	opened int32 // the result of the last open, if no call has changed the descriptors since; or -1
}

func newNames() names { return names{views: map[id.HomePID]namecache.Vouch{}, opened: -1} }

// takeNoDescriptor lists common calls that neither take a descriptor nor lower RLIMIT_NOFILE.
var takeNoDescriptor = []string{
	"access", "clock_gettime", "clock_nanosleep", "close", "epoll_pwait", "epoll_wait", "faccessat", "faccessat2", "fadvise64", "fstat",
	"futex", "getcwd", "getdents64", "getrusage", "lseek", "lstat", "mmap", "nanosleep", "newfstatat", "poll", "pread64", "pwrite64",
	"readlink", "readlinkat", "rt_sigaction", "stat", "statx", "wait4", "write", "writev",
}

// takesDescriptor reports whether r may take a free descriptor. Even read does, from fanotify.
func takesDescriptor(r homeproxy.Request) bool {
	_, found := slices.BinarySearch(takeNoDescriptor, homeproxy.Lookup(r.Nr).Name)
	return !found && !homeproxy.AsksTerminal(r.Nr, r.Args)
}

// sent forgets what the call r may change.
func (n *names) sent(r homeproxy.Request) {
	if namecache.MovesView(r.Nr) {
		clear(n.views)
	}
	if takesDescriptor(r) {
		n.spare = false
		if r.Nr != abi.SysRead || int32(r.Args[0]) != n.opened {
			n.opened = -1
		}
	}
}

// learnName caches home's answer to a call about a path. fresh says that nothing else has happened
// while the call was at home.
func (t *Table) learnName(tid id.HomePID, req homeproxy.Request, res homeproxy.Result, fresh bool) {
	n := &t.names
	n.sent(req)
	if !fresh || t.cache == nil {
		return
	}
	switch opens := homeproxy.Opens(req.Nr); {
	case t.process.InFlight(takesDescriptor):
	case opens && res.Ret >= 0:
		n.opened = int32(res.Ret)
	case opens && res.Ret == -enoent && pathOf(req) != "", req.Nr == abi.SysClose && res.Ret == 0 && int32(req.Args[0]) == n.opened:
		n.spare = true
	}
	v := res.Vouch
	if v == nil {
		return
	}
	n.views[tid] = namecache.Vouch{Root: v.Root, Cwd: v.Cwd}
	k, ok := namecache.CallOf(req.Nr, req.Args)
	q, there := k.On(pathOf(req))
	if !ok || !there || q.Op == namecache.Readlink && res.Ret == int64(k.Size) { // the link may be longer
		return
	}
	t.cache.PutName(*v, q, res.Ret, outputOf(res))
}

const (
	enoent = 2
	enotty = 25
)

// pathOf returns the path in the request of a call about a path.
func pathOf(req homeproxy.Request) string {
	if len(req.In) == 0 {
		return ""
	}
	return string(bytes.TrimSuffix(req.In[0].Data, []byte{0}))
}

func outputOf(res homeproxy.Result) []byte {
	if len(res.Out) == 0 {
		return nil
	}
	return bytes.Clone(res.Out[0].Data)
}

// useName answers a call about a path from the host's cache.
func (t *Table) useName(c Call) (ret int64, ok bool) {
	view, known := t.names.views[c.TID]
	k, ok := namecache.CallOf(c.Nr, c.Args)
	if !ok || !known || t.cache == nil || k.Op == namecache.Open && !t.names.spare {
		return 0, false
	}
	q, ok := k.On(t.pathAt(c.Args[k.PathArg]))
	if !ok {
		return 0, false
	}
	ret, out, ok := t.cache.Name(view, q)
	if !ok {
		return 0, false
	}
	if q.Op == namecache.Readlink && ret > 0 {
		out = out[:min(uint64(len(out)), k.Size)]
		ret = int64(len(out))
	}
	t.Forget() // another guest may have got this answer after this guest's last call
	return ret, k.OutArg < 0 || t.copyOut(c.Args[k.OutArg], out)
}

// pathAt returns the string at an address, or "" if it is too long or cannot be read.
func (t *Table) pathAt(at uint64) string {
	var buf [512]byte
	b := buf[:min(len(buf), mem.PageSize-int(at%mem.PageSize))] // the next page may be unmapped
	got, _ := t.process.ReadMemory(mem.Addr(at), b)
	end := bytes.IndexByte(b[:got], 0)
	if end < 0 && got == len(b) && got < len(buf) {
		more, _ := t.process.ReadMemory(mem.Addr(at)+mem.Addr(got), buf[got:])
		b = buf[:got+more]
		end = bytes.IndexByte(b, 0)
	}
	return string(b[:max(end, 0)])
}

// lastStat is a successful stat or statx that was the guest's last call at home.
type lastStat struct {
	of    statCall
	path  string
	out   []byte
	until int64
}

// statCall is a stat or statx without its addresses.
type statCall struct {
	tid id.HomePID
	dir int32
	namecache.Call
}

func statCallOf(tid id.HomePID, nr uint32, args [6]uint64) (s statCall, ok bool) {
	s.tid = tid
	if s.Call, ok = namecache.CallOf(nr, args); s.PathArg > 0 {
		s.dir = int32(args[0])
	}
	return s, ok && (s.Op == namecache.Stat || s.Op == namecache.Statx)
}

func (t *Table) learnStat(tid id.HomePID, req homeproxy.Request, res homeproxy.Result, now int64) {
	if s, ok := statCallOf(tid, req.Nr, req.Args); ok && t.cache != nil && pathOf(req) != "" && len(res.Out) == 1 && t.hearsOnlyHome() {
		t.stat = &lastStat{s, pathOf(req), outputOf(res), now + moment}
	}
}

// repeatStat answers a stat that repeats the guest's last call at home.
func (t *Table) repeatStat(c Call) (ret int64, ok bool) {
	l := t.stat
	if l == nil || c.Now > l.until {
		return 0, false
	}
	s, _ := statCallOf(c.TID, c.Nr, c.Args)
	return 0, s == l.of && t.pathAt(c.Args[s.PathArg]) == l.path && t.copyOut(c.Args[s.OutArg], l.out)
}
