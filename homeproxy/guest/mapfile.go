package guest

import (
	"os"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// files lists the files that a guest maps. A later agent starts with an empty list. It then fetches
// some content again, but works correctly.
type files struct {
	// stable holds the stand-ins that can be reused: their files cannot have changed unnoticed
	// (Mapped.Stable).
	stable map[homeproxy.Mapped]*standIn
	// bytes is the size of all file content that this agent has loaded for the guest.
	bytes  uint64
	views  []mem.Range // ranges with mapped files; parts may have been unmapped
	viewed bool        // views is up to date
}

// maxFiles limits the total bytes of mapped files that this agent loads for one guest. The loaded
// content uses this agent's memory.
const maxFiles = 64 << 20

// standIn is a memfd that replaces a file of home.
type standIn struct {
	rw, ro *os.File // the guest maps ro
	have   []mem.Range
}

// filling is an mmap for which parts of the file are still missing here.
type filling struct {
	in   *standIn
	at   mem.Addr // where the shadow has mapped the file
	need []mem.Range
}

// mapFile maps a file of home. The shadow maps the file first, and home sends the missing content.
// Then the guest's own kernel maps the stand-in. The caller holds mu.
func (g *Guest) mapFile(c *call, args [6]uint64) {
	if g.repeatsAfterStopLocked(c) {
		return
	}
	c.args = args
	g.dispatch(c, homeproxy.Request{Nr: c.nr, Args: args})
}

// mapResult handles home's answer to an mmap: the identity of the file, or a piece of its content.
// The caller holds mu.
func (g *Guest) mapResult(c *call, res homeproxy.Result) {
	if res.Ret < 0 {
		g.finish(c, res.Ret)
		return
	}
	if c.filling == nil {
		m, at, ok := homeproxy.ParseMapped(res.Out)
		if !ok { // a correct home never sends such an answer
			g.comeHome(c, "mmap")
			return
		}
		in, err := g.standInFor(m)
		if err != nil {
			g.log.Warn("cannot create a copy of a file that a guest maps", "process", g.Process, "err", err)
			g.comeHome(c, "mmap")
			return
		}
		start := c.args[5]
		end := min(start+(c.args[1]+mem.PageSize-1)&^(mem.PageSize-1), m.Size)
		f := &filling{in: in, at: at}
		if start < end {
			f.need = mem.Subtract([]mem.Range{{Start: mem.Addr(start), End: mem.Addr(end)}}, in.have)
		}
		if g.files.bytes+mem.Bytes(f.need) > maxFiles {
			g.comeHome(c, "mmap")
			return
		}
		c.filling = f
	} else if !g.addPiece(c, res) {
		g.comeHome(c, "mmap")
		return
	}
	f := c.filling
	if len(f.need) == 0 {
		c.seq = 0 // no request is in flight at home
		g.startLocked(func() { g.installStandIn(c) })
		return
	}
	if g.interruptedLocked(c.host) {
		g.finish(c, -abi.ERestartNoInt)
		return
	}
	r := f.need[0]
	g.dispatch(c, homeproxy.PieceRequest(f.at, uint64(r.Start), min(r.Len(), homeproxy.MaxPiece)))
}

// standInFor finds or creates the stand-in of a file.
func (g *Guest) standInFor(m homeproxy.Mapped) (*standIn, error) {
	if in := g.files.stable[m]; in != nil && m.Stable {
		return in, nil
	}
	rw, ro, err := kern.ReadableMemfd(image.StandInName(image.Object{Dev: m.Dev, Inode: m.Inode}), m.Size)
	if err != nil {
		return nil, err
	}
	in := &standIn{rw: rw, ro: ro}
	if m.Stable {
		if g.files.stable == nil {
			g.files.stable = map[homeproxy.Mapped]*standIn{}
		}
		g.files.stable[m] = in
	}
	return in, nil
}

// addPiece writes a piece of the file into the stand-in, and reports whether that worked.
func (g *Guest) addPiece(c *call, res homeproxy.Result) bool {
	f := c.filling
	r := f.need[0]
	n := min(r.Len(), homeproxy.MaxPiece)
	if len(res.Out) != 1 || uint64(len(res.Out[0].Data)) > n {
		return false
	}
	data := res.Out[0].Data
	if _, err := f.in.rw.WriteAt(data, int64(r.Start)); err != nil {
		g.log.Warn("cannot store a part of a file that a guest maps", "process", g.Process, "err", err)
		return false
	}
	got := mem.Range{Start: r.Start, End: r.Start + mem.Addr(n)}
	if uint64(len(data)) < n {
		// The file has become shorter: an access beyond its end faults, as at home.
		if err := f.in.rw.Truncate(int64(r.Start) + int64(len(data))); err != nil {
			return false
		}
	}
	f.in.have = mem.Normalize(append(f.in.have, got))
	g.files.bytes += uint64(len(data))
	f.need = mem.Subtract(f.need, []mem.Range{got})
	return true
}

// installStandIn puts the stand-in at the guest's descriptor c.args[4], and lets the guest's kernel
// map it. A guest has no descriptors of its own on this host, and cannot map one without this
// agent. So the descriptor may stay open.
func (g *Guest) installStandIn(c *call) {
	err := kern.NotifAddFD(g.listener, c.id, c.filling.in.ro, int(int32(c.args[4])))
	g.mu.Lock()
	defer g.mu.Unlock()
	g.files.viewed = false
	if _, kept := g.kept(c.filling.in); !kept {
		c.filling.in.close()
		c.filling.in = nil
	}
	if g.calls[c.tid] != c || c.answer != nil {
		return
	}
	if err != nil {
		g.log.Info("cannot give a guest the file that it maps", "process", g.Process, "err", err)
		g.comeHome(c, "mmap")
		return
	}
	g.forget(c)
	g.proceed(c.id)
}

func (g *Guest) kept(in *standIn) (m homeproxy.Mapped, ok bool) {
	for m, x := range g.files.stable {
		if x == in {
			return m, true
		}
	}
	return m, false
}

func (in *standIn) close() {
	in.rw.Close()
	in.ro.Close()
}

func (f *files) close() {
	for _, in := range f.stable {
		in.close()
	}
	f.stable = nil
}

// remap serves mremap. The guest's kernel remaps anonymous memory. For a mapping of a file the
// process goes home, where the rest of the file is. The caller holds mu.
func (g *Guest) remap(c *call, row *homeproxy.Row, args [6]uint64) {
	old := mem.Range{Start: mem.Addr(args[0]), End: mem.Addr(args[0] + max(args[1], 1))}
	if !g.mapsFile(old) {
		g.proceed(c.id)
		return
	}
	g.comeHome(c, row.Name)
}

// mapsFile reports whether the guest has mapped a file, or memory that may be shared, in r.
func (g *Guest) mapsFile(r mem.Range) bool {
	for try := 0; ; try++ {
		if try > 0 || !g.files.viewed {
			as, _, err := procfs.Default.Areas(g.PID, "maps", mem.Range{})
			if err != nil {
				return false // the guest has just ended
			}
			g.files.views, g.files.viewed = nil, true
			for _, a := range as {
				if a.File {
					g.files.views = append(g.files.views, a.Range)
				}
			}
		}
		hit := false
		for _, v := range g.files.views {
			hit = hit || v.Overlaps(r)
		}
		if !hit || try > 0 {
			return hit
		}
	}
}
