package files

import (
	"slices"

	"mosix/homeproxy"
	"mosix/homeproxy/namecache"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/mem"
)

// The descriptors of the model. The first two have the same file.
const (
	reading = 3 + iota
	writing
	other
)

const (
	thread   = 7
	buffer   = 0x10000 // address of the guest's only buffer
	getppid  = 110
	sysFstat = 5
)

// kernel is a model of home's kernel, with two regular files.
type kernel struct {
	files   [2][]byte
	at      [other + 1]int64
	version uint64 // counts the changes of the first file
	log     []string
}

func (k *kernel) file(fd uint64) *[]byte { return &k.files[fd/other] }

// event records an inotify event. The kernel merges equal events that follow each other.
func (k *kernel) event(e string) {
	if len(k.log) == 0 || k.log[len(k.log)-1] != e {
		k.log = append(k.log, e)
	}
}

// call makes a system call. data is the input of a write.
func (k *kernel) call(nr uint32, args [6]uint64, data []byte) (ret int64, out []byte) {
	fd, off := args[0], int64(args[3])
	if nr == abi.SysRead || nr == abi.SysWrite {
		off = k.at[fd]
		defer func() { k.at[fd] += ret }()
	}
	switch f := k.file(fd); nr {
	case abi.SysRead, abi.SysPread64:
		size := int64(len(*f))
		if out = slices.Clone((*f)[min(off, size):min(off+int64(args[2]), size)]); len(out) > 0 {
			k.event("access")
		}
		return int64(len(out)), out
	case abi.SysWrite, abi.SysPwrite64:
		*f = append(*f, make([]byte, max(0, int(off)+len(data)-len(*f)))...)
		k.version++
		k.event([]string{"modify", "modify other"}[fd/other])
		return int64(copy((*f)[off:], data)), nil
	case abi.SysLseek:
		k.at[fd] = int64(args[1]) + []int64{0, k.at[fd], int64(len(*f))}[args[2]]
		return k.at[fd], nil
	case sysFstat:
		out = make([]byte, 144)
		le.PutUint64(out[48:], uint64(len(*f)))
		return 0, out
	}
	// Another process has stored to its mapping of the first file, and tells the guest.
	for i := range k.files[0] {
		k.files[0][i]++
	}
	k.version++
	k.event("message")
	return k.at[reading], nil
}

// frame is a request on its way home, or its result.
type frame struct {
	seq   id.Seq
	req   homeproxy.Request
	res   homeproxy.Result
	fetch *namecache.Fetch
	data  []byte // the answer to fetch
}

// home is a model of a shadow with one thread. It remembers only the last result.
type home struct {
	kernel
	stable bool
	seq    id.Seq
	ret    int64
	out    []byte
	cut    func() int // how the next owed write is cut: 0 not at all, 1 before it begins, 2 in the middle
}

func (h *home) serve(f frame) frame {
	if x := f.fetch; x != nil {
		if x.Reader.Content.Version == h.version+1 {
			f.data = slices.Clone(h.files[0][x.Off:x.End])
		}
		return f
	}
	all := append([]homeproxy.Request{f.req}, f.req.Then...)
	for i := int(max(h.seq, f.seq) - f.seq); ; i++ {
		r, seq := all[i], f.seq+id.Seq(i) // panics if the host has used a serial number again
		if seq > h.seq {
			h.make(seq, r)
		}
		if i+1 < len(all) && len(r.In) > 0 && h.ret == int64(r.Args[2]) {
			continue
		}
		res := homeproxy.Result{Ret: h.ret, Out: []homeproxy.Blob{{Addr: buffer, Data: h.out}}}
		if r.Room && h.ret == int64(r.Args[2]) {
			res.Room = 1 << 20
		}
		if r.File && r.Args[0] == reading {
			_, stat := h.call(sysFstat, r.Args, nil)
			res.File, res.Position = &homeproxy.File{Stat: stat, Version: h.version + 1, Stable: h.stable}, uint64(h.at[reading])+1
		}
		return frame{seq: seq, res: res}
	}
}

func (h *home) make(seq id.Seq, r homeproxy.Request) {
	var data []byte
	if len(r.In) > 0 {
		data = r.In[0].Data
	}
	h.seq = seq
	if cut := h.cut(); r.Owed && cut == 1 {
		h.ret = -abi.ERestartNoInt
		return
	} else if r.Owed && cut == 2 {
		data = data[:(len(data)+1)/2]
	}
	h.ret, h.out = h.call(r.Nr, r.Args, data)
}

// process implements Process and Cache for a guest with one thread.
type process struct {
	memory   [4 * namecache.BlockSize]byte
	serial   id.Seq
	toHome   []frame
	ahead    []homeproxy.Request
	inFlight []homeproxy.Request
	shares   bool
	blocks   *namecache.Blocks
	names    map[string]int64
}

func newProcess() *process {
	return &process{blocks: namecache.NewBlocks(make([]byte, 64*namecache.BlockSize)), names: map[string]int64{}}
}

func (p *process) at(a mem.Addr) []byte {
	if a < buffer || int(a-buffer) > len(p.memory) {
		return nil
	}
	return p.memory[a-buffer:]
}

func (p *process) ReadMemory(a mem.Addr, b []byte) (int, error)  { return copy(b, p.at(a)), nil }
func (p *process) WriteMemory(a mem.Addr, b []byte) (int, error) { return copy(p.at(a), b), nil }
func (p *process) Random(b []byte)                               { clear(b) }
func (p *process) Shares() (here, atHome bool)                   { return p.shares, false }
func (p *process) InFlight(f func(homeproxy.Request) bool) bool {
	return slices.ContainsFunc(p.inFlight, f)
}
func (p *process) Serial(id.HomePID) id.Seq { return p.serial }
func (p *process) Send(_ id.HomePID, seq id.Seq, req homeproxy.Request) {
	p.serial = max(p.serial, seq+id.Seq(len(req.Then)))
	p.toHome = append(p.toHome, frame{seq: seq, req: req})
}
func (p *process) Ahead(_ id.HomePID, req homeproxy.Request) { p.ahead = append(p.ahead, req) }
func (p *process) Fetch(_ int32, f namecache.Fetch)          { p.toHome = append(p.toHome, frame{fetch: &f}) }
func (p *process) ReadShared(Shared, namecache.Fetch)        {} // a script calls Fetched

func (p *process) Name(_ namecache.Vouch, q namecache.Question) (int64, []byte, bool) {
	ret, ok := p.names[q.Path]
	return ret, nil, ok
}
func (p *process) PutName(_ namecache.Vouch, q namecache.Question, ret int64, _ []byte) {
	p.names[q.Path] = ret
}
func (p *process) Content(f *homeproxy.File) namecache.Content {
	return namecache.Content{Version: f.Version, Size: f.Size()}
}
func (p *process) Blocks(_ namecache.Content, f func(*namecache.Blocks)) { f(p.blocks) }
func (p *process) PutBlocks(of namecache.Content, off int64, data []byte) {
	p.blocks.Put(of, off, data)
}

const onSharedMount = "/shared"

func (p *process) Shared(path string) bool { return path == onSharedMount }

func connected(p *process, journal []byte) *Table {
	t := New(p, journal)
	t.Connect(true)
	t.UseCache(p)
	return t
}
