package homeproxy

import (
	"bytes"
	"encoding/binary"

	"mosix/internal/mem"
)

// Call is one system call of a guest, on its host. It holds the program's arguments and the
// progress of the call. Use it from one goroutine.
//
//	for {
//		req, errno, class := c.Gather(m) // stop here if errno != 0 or class is ComeHome
//		res := …                         // home's answer to req
//		ret, again := c.Scatter(res, m)  // leave the loop unless again is true
//	}
type Call struct {
	Row  *Row
	Args [6]uint64 // the program's arguments

	// PID identifies the process's own directory in /proc, whose files may show its memory. If PID
	// is 0, the directory of every process counts as its own.
	PID int

	before int64 // bytes or messages done before the move to this host; Args describe the rest
	done   int64
	more   bool // the current piece was cut, and more will follow
	piece  int64
	outs   []Out // outputs of the current piece; Off is not used here
	device Device
	lost   bool // a part of the program's buffer was not writable
	once   map[mem.Addr][]byte
}

// NewCall begins a call with the registers of the guest.
func NewCall(nr uint32, args [6]uint64) *Call {
	return &Call{Row: Lookup(nr), Args: args, once: map[mem.Addr][]byte{}}
}

// Class returns the class of the call, judged only by its registers.
func (c *Call) Class() Class { return c.Row.Classify(c.Args) }

// Total returns how many bytes the earlier pieces of a transfer have moved. If a later Gather
// fails, the call returns Total instead of the errno. The kernel does the same when a transfer
// fails halfway.
func (c *Call) Total() int64 { return c.done + c.before }

// Gather reads the inputs of the call from guest memory, once, and returns the request for home.
// class is Home or Both if home has a part in the call. If the row gives another class, Gather
// returns that class and reads nothing.
//
// class is ComeHome if a pointer or a length is doubtful. The kernel looks at an argument only when
// it uses it, so only the kernel knows the result and the effects of such a call. errno is not 0
// for class Refuse, and if a later piece of a transfer cannot be made.
func (c *Call) Gather(m Memory) (req Request, errno int, class Class) {
	class = c.Class()
	if class != Home && class != Both {
		return Request{}, c.Row.Errno, class
	}
	args := c.Args
	if c.done > 0 {
		c.advance(&args)
	}
	b, src := c.describe(m, args)
	c.outs = append(c.outs[:0], b.outs...)
	for _, p := range b.inPlace {
		if p.Out {
			c.outs = append(c.outs, Out{Addr: p.Addr, Len: len(p.Data)})
		}
	}
	switch {
	case b.class == ComeHome, c.Total() == 0 && (b.errno != 0 || b.faults || !c.writable(m)):
		return Request{}, 0, ComeHome
	case b.errno != 0:
		return Request{}, b.errno, class
	}
	c.piece, c.more = b.piece, b.more
	return Request{Nr: c.Row.Nr, Args: b.args, In: src.blobs, More: b.more && c.Row.Transfer != NoTransfer && c.Row.Transfer != TransferOnce}, 0, class
}

func (c *Call) describe(m Memory, args [6]uint64) (*builder, *guestMemory) {
	src := &guestMemory{m: m, call: c}
	b := &builder{src: src, limit: MaxData, cut: true, pid: c.PID, done: c.done, iovs: src.iovecs, args: args}
	if p, ok := m.(Prober); ok {
		b.may = p.Writable
	}
	b.describe(c.Row)
	return b, src
}

// writable reports whether the guest can write all outputs of the call. Otherwise home would create
// a descriptor or consume data that never reaches the program.
func (c *Call) writable(m Memory) bool {
	p, ok := m.(Prober)
	if !ok {
		return true
	}
	var good mem.Range // the pages of the previous output
	for _, o := range c.outs {
		end := o.Addr + mem.Addr(o.Len)
		if o.When == RetBytes && c.Row.Transfer != NoTransfer || good.Contains(o.Addr) && good.Contains(end-1) {
			continue // the builder has probed the buffers of a transfer
		}
		if p.Writable(o.Addr, o.Len) < o.Len {
			return false
		}
		good = mem.Range{Start: o.Addr.Page(), End: end.PageUp()}
	}
	return true
}

// advance adjusts the buffer, length and file offset of a transfer to skip the part that is done.
// For scattered buffers, guestMemory.iovecs skips that part.
func (c *Call) advance(args *[6]uint64) {
	done := uint64(c.done)
	for i, a := range c.Row.Args {
		if a.Kind == DataIn || a.Kind == DataOut {
			args[i] += done
			args[a.Len] -= done
		}
	}
	if p := c.Row.PosArg; p != 0 && int64(args[p]) != -1 {
		args[p] += done
	}
}

// Scatter writes home's answer into guest memory, but only where the call has outputs. It returns
// the call's return value. again says that Gather must be called for the next piece of a transfer;
// if that Gather fails, the call returns ret. A transfer that fails after its first piece returns
// the number of bytes moved, as in the kernel.
func (c *Call) Scatter(res Result, m Memory) (ret int64, again bool) {
	if ret, again = c.scatter(res, m); c.before > 0 && !again {
		ret = c.before + max(ret, 0)
	}
	return ret, again
}

func (c *Call) scatter(res Result, m Memory) (ret int64, again bool) {
	moved, cut, failed := int64(0), false, false
	at := 0
	for _, blob := range res.Out {
		if len(blob.Data) == 0 {
			continue
		}
		out, ok := c.allowed(blob, &at)
		if !ok {
			continue // the blob is outside the call's output buffers
		}
		n, err := m.WriteMemory(blob.Addr, blob.Data)
		if err != nil {
			n = 0
		}
		switch short := n < len(blob.Data); {
		case out.When != RetBytes || c.Row.Transfer == NoTransfer:
			failed = failed || short
		case !cut:
			moved += int64(n)
			cut = short
		}
	}
	c.lost = cut || failed
	if res.Device != NoDevice { // home reports the device only for the first piece
		c.device = res.Device
	}
	switch ret = res.Ret; {
	case ret < 0 && c.done > 0:
		return c.done, false
	case ret < 0:
		return ret, false
	case cut && c.done+moved > 0: // the buffer is only partly writable: return a short count
		return c.done + moved, false
	case cut || failed:
		return -efault, false
	}
	if c.Row.Transfer == NoTransfer || c.piece == 0 {
		return ret, false
	}
	if c.goesOn(ret, res.Regular || c.device == ZeroDevice || c.device == RandomDevice) {
		c.done += ret
		return c.done, true
	}
	return c.done + ret, false
}

// goesOn reports whether the transfer continues after a piece with the result ret.
func (c *Call) goesOn(ret int64, regular bool) bool {
	if !c.more || ret != c.piece {
		return false
	}
	switch c.Row.Transfer {
	case TransferRead:
		return regular
	case TransferSend:
		return true
	case TransferRecv:
		return c.Args[c.Row.FlagArg]&msgWaitall != 0
	}
	return false
}

// AsksRegular reports whether the host needs Result.Regular for a call with the result ret. more
// says that the call is a piece of a larger transfer.
func (r *Row) AsksRegular(args [6]uint64, ret int64, more bool) bool {
	switch {
	case r.Transfer == NoTransfer:
		return false
	case ret <= -512 && ret >= -516:
		return true
	case r.Transfer == TransferSend && ret > 0:
		for _, a := range r.Args {
			if a.Kind == DataIn {
				return more || uint64(ret) < args[a.Len]
			}
		}
		return true
	}
	return more && ret > 0
}

// GoOn skips the part of a transfer that was finished before the process came to this host. done is
// the size of that part, in bytes or messages.
func (c *Call) GoOn(done int64) {
	switch c.Row.Nr {
	case nrRecvmmsg, nrSendmmsg:
		c.Args[1] += uint64(done) * sizeMMsghdr
		c.Args[2] -= uint64(done)
		c.before = done
	case nrSendfile:
		c.Args[3] -= uint64(done)
		c.before = done
	default:
		if c.Row.Transfer != NoTransfer {
			c.done = done
		}
	}
}

// Short reports, after Scatter, whether the transfer was interrupted early and can continue with
// another Gather. This applies only where a program expects a complete transfer: a write to
// anything but a regular file, or a receive with MSG_WAITALL. If the peer cannot transfer more, the
// next piece reports that.
func (c *Call) Short(res Result) bool {
	if res.Ret <= 0 || res.Ret >= c.piece || c.lost {
		return false
	}
	switch c.Row.Transfer {
	case TransferSend:
		if res.Regular {
			return false
		}
	case TransferRecv:
		if c.Args[c.Row.FlagArg]&msgWaitall == 0 {
			return false
		}
	default:
		return false
	}
	c.done += res.Ret
	return true
}

// allowed finds the output of the call to which blob belongs. Blobs arrive in the order of the
// outputs, so the search continues where the last one ended.
func (c *Call) allowed(blob Blob, at *int) (Out, bool) {
	for k := 0; k < len(c.outs); k++ {
		i := (*at + k) % len(c.outs)
		o := c.outs[i]
		if blob.Addr >= o.Addr && len(blob.Data) <= o.Len && blob.Addr-o.Addr <= mem.Addr(o.Len-len(blob.Data)) {
			*at = i
			return o, true
		}
	}
	return Out{}, false
}

// guestMemory implements source on the host. Structures are read once, for the first piece of a
// transfer, and cached for the later pieces.
type guestMemory struct {
	m     Memory
	call  *Call
	blobs []Blob
}

func (g *guestMemory) fixed(a mem.Addr, n int) ([]byte, bool) {
	if old, ok := g.call.once[a]; ok && g.call.done > 0 && len(old) == n {
		return old, true
	}
	if a >= userTop || uint64(a)+uint64(n) > userTop {
		return nil, false
	}
	data := make([]byte, n)
	if got, err := g.m.ReadMemory(a, data); err != nil || got < n {
		return nil, false
	}
	if g.call.Row.Transfer != NoTransfer {
		g.call.once[a] = data
	}
	return data, true
}

func (g *guestMemory) upTo(a mem.Addr, n int) []byte {
	if a >= userTop {
		return nil
	}
	data := make([]byte, min(uint64(n), userTop-uint64(a)))
	got, err := g.m.ReadMemory(a, data)
	if err != nil {
		return nil
	}
	return data[:got]
}

func (g *guestMemory) text(a mem.Addr, limit, over int, cut bool) ([]byte, int) {
	// Most strings end in their first page. The next page is read only if the first has no NUL.
	data := g.upTo(a, int(min(uint64(limit), mem.PageSize-uint64(a)%mem.PageSize)))
	end := bytes.IndexByte(data, 0)
	if end < 0 && len(data) > 0 && len(data) < limit && (a+mem.Addr(len(data)))%mem.PageSize == 0 {
		data = append(data, g.upTo(a+mem.Addr(len(data)), limit-len(data))...)
		end = bytes.IndexByte(data, 0)
	}
	switch {
	case end >= 0:
		return data[:end+1], 0
	case len(data) < limit:
		return nil, efault
	case cut:
		data[limit-1] = 0
		return data, 0
	}
	return nil, over
}

func (g *guestMemory) reserve() int {
	g.blobs = append(g.blobs, Blob{})
	return len(g.blobs) - 1
}

func (g *guestMemory) record(place int, a mem.Addr, data []byte) {
	if place < 0 {
		if len(data) > 0 {
			g.blobs = append(g.blobs, Blob{a, data})
		}
		return
	}
	g.blobs[place] = Blob{a, data}
}

func (g *guestMemory) mark() int    { return len(g.blobs) }
func (g *guestMemory) rewind(n int) { g.blobs = g.blobs[:n] }

// iovecs reads an array of struct iovec, and skips the bytes that earlier pieces have moved.
func (g *guestMemory) iovecs(a mem.Addr, n int) ([]iovec, int) {
	raw, ok := g.fixed(a, n*sizeIOVec)
	if !ok {
		return nil, efault
	}
	iov := make([]iovec, 0, n)
	skip := uint64(g.call.done)
	for i := 0; i < n; i++ {
		v := iovec{mem.Addr(binary.LittleEndian.Uint64(raw[i*sizeIOVec:])), binary.LittleEndian.Uint64(raw[i*sizeIOVec+8:])}
		if v.n >= 1<<63 {
			return nil, einval
		}
		k := min(skip, v.n)
		skip -= k
		if v.n -= k; v.n == 0 {
			continue
		}
		v.base += mem.Addr(k)
		iov = append(iov, v)
	}
	return iov, 0
}

// ShowsMemory reports whether path is a /proc file that exposes the memory or the current system
// call of process pid. At home such a file would describe the shadow. If pid is 0, any process
// matches.
func ShowsMemory(path []byte, pid int) bool {
	parts := bytes.Split(path, []byte("/"))
	var p []string
	for _, x := range parts {
		if len(x) > 0 && string(x) != "." {
			p = append(p, string(x))
		}
	}
	if len(path) == 0 || path[0] != '/' || len(p) < 3 || p[0] != "proc" {
		return false
	}
	if p[1] != "self" && p[1] != "thread-self" {
		n := 0
		for _, d := range p[1] {
			if d < '0' || d > '9' || n > 1<<24 {
				return false
			}
			n = n*10 + int(d-'0')
		}
		if pid != 0 && n != pid {
			return false
		}
	}
	p = p[2:]
	if p[0] == "task" && len(p) >= 3 {
		p = p[2:]
	}
	switch p[0] {
	case "maps", "smaps", "smaps_rollup", "numa_maps", "pagemap", "mem", "map_files", "clear_refs", "syscall", "cmdline", "environ":
		return true
	}
	return false
}
