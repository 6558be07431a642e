package homeproxy

import (
	"encoding/binary"

	"mosix/internal/mem"
)

// MaxData is the size of a slot's data area, in bytes. The area holds all data that one call reads
// and writes, including structures.
const MaxData = 1 << 20

// userTop is the end of the user address space.
const userTop = 1 << 47

// source supplies the inputs of a call to describe: guest memory on the host, the request at home.
// Both sides read in the same order. So home need not search, and trusts only lengths that it has
// computed itself.
type source interface {
	// fixed returns the n bytes at a, or false.
	fixed(a mem.Addr, n int) ([]byte, bool)
	// upTo returns the accessible part of the n bytes at a.
	upTo(a mem.Addr, n int) []byte
	// text returns the string at a with its NUL, which must be within limit bytes. A longer string
	// is truncated if cut is set; otherwise text returns nil and an errno.
	text(a mem.Addr, limit, over int, cut bool) ([]byte, int)
	// reserve keeps a position in the request's blobs for a structure that is recorded later.
	reserve() int
	// record adds data to the request at a position from reserve. A negative place appends it.
	record(place int, a mem.Addr, data []byte)
	// mark and rewind undo the records of a message that did not fit.
	mark() int
	rewind(int)
}

// nowhere replaces the address of a buffer that the guest cannot access. It is below the lowest
// address that an ordinary program can map. So home's kernel fails as it would with the program's
// own address: it creates no pipe, and consumes no data.
const nowhere = mem.PageSize

// Values of builder.argOff for an argument that points to nothing in the slot.
const (
	valueArg = -1 - iota // a value that is passed unchanged
	nullArg              // a pointer that is NULL, or that the kernel does not follow
	ownArg               // an address that is passed unchanged: an InPlace area, or nowhere
)

// fixup describes a pointer that is filled in when the address of the slot is known. The pointer is
// stored in writes[w].Data[at:], and its target is the slot offset in the field to.
type fixup struct{ w, at, to int }

// builder lays out a call in a slot, both on the host and at home. cut allows it to shorten data
// that does not fit; only the host sets cut.
type builder struct {
	src   source
	limit int
	cut   bool
	pid   int                         // PID of the process, for paths in /proc; 0: unknown
	done  int64                       // bytes moved by earlier pieces
	may   func(a mem.Addr, n int) int // Prober.Writable, or nil if that is not available
	iovs  func(a mem.Addr, n int) ([]iovec, int)

	off     int
	args    [6]uint64
	argOff  [6]int // offset of the argument's data, or valueArg, nullArg, ownArg
	writes  []Write
	fixups  []fixup
	outs    []Out
	inPlace []InPlace

	piece int64 // bytes in this piece of the transfer
	more  bool  // the transfer was cut to fit
	// faults says that the transfer was shortened to the accessible part of its buffers.
	faults bool
	errno  int
	class  Class // ComeHome if the call cannot be described
}

type iovec struct {
	base mem.Addr
	n    uint64
}

// comeHome and fail end the description of a call. An errno that fail has set is never replaced.
func (b *builder) comeHome() bool {
	if b.errno == 0 {
		b.class = ComeHome
	}
	return false
}

func (b *builder) fail(errno int) bool {
	if b.errno == 0 {
		b.errno = errno
	}
	return false
}

// describe lays out the arguments of row. Transfer buffers come after structures, because they take
// the remaining room.
func (b *builder) describe(row *Row) {
	b.class = Home
	as := row.argsOf(b.args)
	for i, a := range as {
		b.argOff[i] = nullArg
		switch a.Kind {
		case Val, Int, FD:
			b.argOff[i] = valueArg
		}
	}
	for _, elastic := range []bool{false, true} {
		for i, a := range as {
			if a.Kind.elastic() == elastic && !b.argument(row, &as, i, a) {
				return
			}
		}
	}
}

func (k Kind) elastic() bool {
	switch k {
	case DataIn, DataOut, IOVecIn, IOVecOut, MsgIn, MsgOut, MMsgIn, MMsgOut:
		return true
	}
	return false
}

// onlyWritten reports whether the kernel writes an argument of this kind without reading it.
func (k Kind) onlyWritten() bool { return k == StructOut || k == OutArr || k == DataOut }

func (k Kind) array() bool { return k == InArr || k == OutArr || k == InOutArr }

// argument lays out argument i. It returns false if the call fails or the process must come home.
func (b *builder) argument(row *Row, as *[6]Arg, i int, a Arg) bool {
	at := mem.Addr(b.args[i])
	switch a.Kind {
	case None, Ptr, Val, Int, FD, LenPtr:
		return true
	}
	if b.cut && (at == 0 || at >= userTop) && writesLength(row, a) && b.args[a.Len] != 0 {
		at = nowhere
		b.args[i] = uint64(at)
	}
	if at == 0 { // home's kernel decides whether NULL is valid or gives EFAULT
		return true
	}
	if at >= userTop && a.Kind != StructIn { // block checks a StructIn, which may be optional
		if a.Kind.array() && b.number(as, a.Len) == 0 {
			// The kernel does not use the address of an empty array.
			_, ok := b.span(i, 0, nil)
			return ok
		}
		return b.fail(efault)
	}
	if at == nowhere && (a.Kind.onlyWritten() || a.Kind == DataIn) {
		b.argOff[i] = ownArg
		return true
	}
	switch a.Kind {
	case Path:
		return b.path(row, i, a, at)
	case StructIn, StructOut, StructInOut:
		return b.block(row, i, a, at, int(a.Size))
	case InArr, OutArr, InOutArr:
		if most := b.args[a.Len]; a.Nodes && most > 8*mem.PageSize {
			return b.comeHome()
		} else if a.Nodes {
			return b.block(row, i, a, at, int(most+62)/64*int(a.Size))
		}
		n, ok := b.count(as, a)
		if !ok {
			return false
		}
		return b.block(row, i, a, at, n*int(a.Size))
	case SockIn:
		return b.sockIn(i, at, b.args[a.Len])
	case SockOut:
		return b.sockOut(i, a, at)
	case OptIn, OptOut:
		return b.option(i, a, at)
	case FDSet:
		return b.fdSet(i, a, at)
	case SigmaskArg:
		return b.sigmaskArg(i, at)
	case Sigset:
		return b.sigset(i, at, b.args[a.Len])
	case MsgBufIn, MsgBufOut:
		return b.msgbuf(as, i, a, at)
	case CapHeader, CapData, CapDataIn:
		return b.capability(i, a, at)
	case HandleIn, HandleOut:
		return b.handle(i, a, at)
	case SizedIn:
		return b.sized(i, at)
	case MqEvent:
		return b.mqEvent(i, at)
	case XattrIn, XattrOut:
		return b.xattr(i, a, at)
	case IfConf:
		return b.ifConf(i, at)
	case DataIn, DataOut:
		return b.data(as, i, a, at)
	case IOVecIn, IOVecOut:
		return b.vector(i, a, at)
	case MsgIn, MsgOut:
		return b.message(i, a, at)
	case MMsgIn, MMsgOut:
		return b.messages(i, a, at)
	}
	return b.comeHome()
}

// number returns the value of argument i as the kernel reads it.
func (b *builder) number(as *[6]Arg, i uint8) uint64 {
	if as[i].Kind == Int {
		return uint64(uint32(b.args[i]))
	}
	return b.args[i]
}

// count returns the number of elements of an array. With Arg.Cap it lowers the count argument to
// the limit.
func (b *builder) count(as *[6]Arg, a Arg) (int, bool) {
	n := b.number(as, a.Len)
	limit := uint64(a.Max)
	if limit == 0 {
		limit = MaxData / uint64(a.Size)
	}
	if n <= limit {
		return int(n), true
	}
	negative := n >= 1<<63 || as[a.Len].Kind == Int && n >= 1<<31
	switch {
	case a.Cap && !negative:
		b.args[a.Len] = limit
		return int(limit), true
	case a.Cap:
		return 0, b.fail(einval)
	case a.Over != 0:
		return 0, b.fail(a.Over)
	}
	return 0, b.comeHome()
}

// alloc takes n bytes of the slot, and returns their offset.
func (b *builder) alloc(n, align int) (int, bool) {
	off := (b.off + align - 1) &^ (align - 1)
	if n < 0 || off > b.limit || n > b.limit-off {
		return 0, false
	}
	b.off = off + n
	if n == 0 {
		off = 0 // an empty buffer still needs a valid pointer
	}
	return off, true
}

// overflow handles a structure that does not fit into the slot. On the host it makes the process
// come home for the call. At home it rejects the request as malformed.
func (b *builder) overflow() bool {
	if b.cut {
		return b.comeHome()
	}
	return b.fail(einval)
}

func (b *builder) put(off int, data []byte) int {
	b.writes = append(b.writes, Write{off, data})
	return len(b.writes) - 1
}

// span allocates n bytes of the slot for argument i, or for no argument if i is negative. It writes
// data there unless data is nil.
func (b *builder) span(i, n int, data []byte) (int, bool) {
	off, ok := b.alloc(n, 8)
	if !ok {
		return 0, b.overflow()
	}
	if len(data) > 0 {
		b.put(off, data)
	}
	if i >= 0 {
		b.argOff[i] = off
	}
	return off, true
}

// structure lays out data, which contains a pointer, for argument i. It returns the index in
// b.writes, which the pointer's fixup needs.
func (b *builder) structure(i int, data []byte) (w int, ok bool) {
	_, ok = b.span(i, len(data), data)
	return len(b.writes) - 1, ok
}

// read returns n bytes that the kernel will read, and records them.
func (b *builder) read(at mem.Addr, n int) ([]byte, bool) {
	if n == 0 {
		return nil, true
	}
	data, ok := b.src.fixed(at, n)
	if !ok {
		return nil, b.fail(efault)
	}
	b.src.record(-1, at, data)
	return data, true
}

// input lays out n bytes for argument i, which the kernel will read.
func (b *builder) input(i int, at mem.Addr, n int) bool {
	data, ok := b.read(at, n)
	if !ok {
		return false
	}
	_, ok = b.span(i, n, data)
	return ok
}

func (b *builder) path(row *Row, i int, a Arg, at mem.Addr) bool {
	text, errno := b.src.text(at, int(a.Max), a.Over, a.Cap)
	if errno != 0 {
		return b.fail(errno)
	}
	if row.TouchesProc && b.cut && ShowsMemory(text[:len(text)-1], b.pid) {
		return b.comeHome()
	}
	b.src.record(-1, at, text)
	_, ok := b.span(i, len(text), text)
	return ok
}

// block lays out a structure or an array of n bytes.
func (b *builder) block(row *Row, i int, a Arg, at mem.Addr, n int) bool {
	reads := a.Kind == StructIn || a.Kind == StructInOut || a.Kind == InArr || a.Kind == InOutArr
	writes := a.Kind != StructIn && a.Kind != InArr
	if row.Nr == nrClockNanosleep && a.InPlace && b.args[1]&timerAbstime != 0 {
		return true // an absolute sleep does not use rem
	}
	var data []byte
	if reads && n > 0 {
		var ok bool
		if data, ok = b.src.fixed(at, n); !ok {
			if a.Opt {
				b.args[i] = 0 // home's kernel gets NULL for the unreadable pointer
				return true
			}
			return b.fail(efault)
		}
		b.src.record(-1, at, data)
	}
	if a.InPlace {
		if n == 0 {
			return true
		}
		if at+mem.Addr(n) > userTop || n > MaxData {
			return b.fail(efault)
		}
		b.argOff[i] = ownArg
		b.inPlace = append(b.inPlace, InPlace{Addr: at, Data: data, Out: writes, When: a.When})
		return true
	}
	off, ok := b.span(i, n, data)
	if ok && writes && n > 0 {
		b.outs = append(b.outs, Out{Addr: at, Off: off, Len: n, When: a.When, Min: a.Min, Elem: int(a.Elem), LenOff: off})
		if row.Nr == nrWaitid && a.Kind == StructInOut && i == 2 {
			b.waitidInfo(at, off)
		}
	}
	return ok
}

// waitidInfo replaces the output of the whole siginfo by the fields that waitid writes.
func (b *builder) waitidInfo(at mem.Addr, off int) {
	b.outs = append(b.outs[:len(b.outs)-1],
		Out{Addr: at, Off: off, Len: 12, When: Always}, Out{Addr: at + 16, Off: off + 16, Len: 12, When: Always})
}

func (b *builder) fdSet(i int, a Arg, at mem.Addr) bool {
	n := int64(int32(uint32(b.args[a.Len])))
	if n > maxSelectBits {
		n = maxSelectBits
		b.args[a.Len] = maxSelectBits
	}
	size := int((max(n, 0)+63)/64) * 8
	if size == 0 {
		_, ok := b.span(i, 0, nil)
		return ok
	}
	// A program may pass a number of descriptors that is larger than its set. The kernel reads the
	// set only up to the size of the descriptor table.
	got := b.src.upTo(at, size)
	if len(got) == 0 {
		return b.fail(efault)
	}
	b.src.record(-1, at, got)
	data := make([]byte, size)
	copy(data, got)
	off, ok := b.span(i, size, data)
	if ok {
		b.outs = append(b.outs, Out{Addr: at, Off: off, Len: len(got)})
	}
	return ok
}

func (b *builder) sigset(i int, at mem.Addr, size uint64) bool {
	if size != 8 {
		return b.fail(einval)
	}
	return b.input(i, at, 8)
}

// sigmaskArg lays out the last argument of pselect6, a pointer and a size, and the signal mask that
// it points to.
func (b *builder) sigmaskArg(i int, at mem.Addr) bool {
	pair, ok := b.read(at, 16)
	if !ok {
		return false
	}
	pair = append([]byte(nil), pair...)
	p := mem.Addr(binary.LittleEndian.Uint64(pair))
	binary.LittleEndian.PutUint64(pair, 0)
	w, ok := b.structure(i, pair)
	if !ok {
		return false
	}
	if p == 0 {
		return true
	}
	if binary.LittleEndian.Uint64(pair[8:]) != 8 {
		return b.fail(einval)
	}
	mask, ok := b.read(p, 8)
	if !ok {
		return false
	}
	to, ok := b.span(-1, 8, mask)
	b.fixups = append(b.fixups, fixup{w, 0, to})
	return ok
}

// msgbuf lays out a System V message: a type and a text.
func (b *builder) msgbuf(as *[6]Arg, i int, a Arg, at mem.Addr) bool {
	n := b.args[a.Len]
	if n > uint64(a.Max) {
		if !a.Cap || n >= 1<<63 {
			return b.fail(einval)
		}
		n = uint64(a.Max)
		b.args[a.Len] = n
	}
	var data []byte
	if a.Kind == MsgBufIn {
		var ok bool
		if data, ok = b.read(at, 8+int(n)); !ok {
			return false
		}
	}
	off, ok := b.span(i, 8+int(n), data)
	if ok && a.Kind == MsgBufOut {
		b.outs = append(b.outs, Out{Addr: at, Off: off, Len: 8})
		if n > 0 {
			b.outs = append(b.outs, Out{Addr: at + 8, Off: off + 8, Len: int(n), When: RetBytes})
		}
	}
	return ok
}

// capability lays out the header or the data of capget and capset. The data has one element with
// _LINUX_CAPABILITY_VERSION_1, and two with later versions.
func (b *builder) capability(i int, a Arg, at mem.Addr) bool {
	if a.Kind == CapHeader {
		data, ok := b.read(at, 8)
		if !ok {
			return false
		}
		off, ok := b.span(i, 8, data)
		b.outs = append(b.outs, Out{Addr: at, Off: off, Len: 8, When: Always})
		return ok
	}
	n := 24
	if len(b.writes) > 0 && binary.LittleEndian.Uint32(b.writes[0].Data) == 0x19980330 {
		n = 12
	}
	if a.Kind == CapDataIn {
		return b.input(i, at, n)
	}
	off, ok := b.span(i, n, nil)
	b.outs = append(b.outs, Out{Addr: at, Off: off, Len: n})
	return ok
}

const nrWaitid = 247
