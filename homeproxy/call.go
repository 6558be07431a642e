package homeproxy

import (
	"time"

	"mosix/homeproxy/known"
	"mosix/internal/mem"
)

// Memory is the memory of a process: the guest's on the host, a plain buffer in tests. Both methods
// copy as many bytes as are accessible, and return an error only if that is none.
type Memory interface {
	ReadMemory(a mem.Addr, b []byte) (int, error)
	WriteMemory(a mem.Addr, b []byte) (int, error)
}

// Prober is a Memory that can tell, without writing, how many of the n bytes from a on may be
// written.
type Prober interface {
	Writable(a mem.Addr, n int) int
}

// Blob is a piece of guest memory, by its address in the guest.
type Blob struct {
	Addr mem.Addr
	Data []byte
}

// Request is a forwarded call on its way from host to home: the registers, and a copy of all that
// the call reads through them. Guest memory is copied once, and the copy is checked. So a guest that
// changes its memory later changes nothing that was checked.
type Request struct {
	Nr   uint32
	Args [6]uint64
	Mask uint64 // the thread's signal mask, if the row asks for it (Row.NeedsMask)
	In   []Blob

	// Heard is the number of the last signal that had arrived from home when the call was made.
	// Only rt_sigtimedwait has it: the call must not overtake a signal on its way to the host.
	Heard uint64

	// Device asks whether the descriptor is a device that is the same on every node.
	Device bool

	// More says that this is a piece of a larger transfer, which continues if the descriptor is a
	// regular file. Result.Regular matters only then, and only if the piece was transferred whole.
	More bool

	// Room asks how many more bytes the descriptor takes without waiting.
	Room bool

	// Then has further writes of the same thread. Home makes each of them if the one before it was
	// whole. Their numbers follow that of this request. Only the last one that is made has a result.
	Then []Request

	// File asks what the host may know of the file behind the descriptor that the call uses or opens,
	// and Block for the block of it with which a pread begins.
	File, Block bool

	// Shared says that the host has shared mounts.
	Shared bool

	// Position asks for the position of that descriptor: the host wants to move it itself.
	Position bool
}

// Result travels back to the host: the return value, and everything that the call has written.
type Result struct {
	Ret     int64 // a value, -errno, or -512 … -516 for a call that was cancelled
	Out     []Blob
	Regular bool // the descriptor is a regular file: a transfer that was split continues
	AtHome  bool // the call was not made: the process must make it at home
	// Homeward: the thread must get this result only at home, because a file that it has mapped has
	// changed.
	Homeward bool
	Device   Device
	View     View // which file of /proc was read, if it shows how much memory the process uses

	// Bytes that the descriptor takes now without waiting; 0: unknown, or home must answer each
	// write.
	Room uint32

	Left time.Duration // remaining timeout of an interrupted call on a socket

	Vouch *known.Vouch // lets the host cache the answer, or nil
	File  *File

	// Position is the position of the descriptor after the call, plus 1, if no other descriptor has the
	// same one. 0: home keeps it.
	Position uint64
}

// Plan is a Request laid out in a slot of the shadow: what to write before the call, its registers,
// and what to read afterwards. Offsets count from the start of the slot's data area.
type Plan struct {
	Nr     uint32
	Args   [6]uint64
	Writes []Write
	Outs   []Out

	// InPlace areas are mapped at their own addresses in the shadow for this call. A restart block
	// of the kernel keeps pointers to them (poll, nanosleep, clock_nanosleep). The pointers in Args
	// are the program's own. Data is the content before the call. With Out the whole area is read
	// back after it.
	InPlace []InPlace
}

// Write is data to put at an offset of the slot before the call.
type Write struct {
	Off  int
	Data []byte
}

// Out is a part of the slot to carry back after the call.
type Out struct {
	Addr mem.Addr // in the guest
	Off  int      // in the slot
	Len  int      // at most this much
	When When
	Min  int64 // and only if the result is at least this

	Skip   int // RetBytes, LenBytes: bytes of the buffers before this one
	Elem   int // RetElems: bytes of an element
	LenOff int // LenBytes: where in the slot the length is, 32 bits
}

// InPlace is a piece of memory that the shadow must have at the program's own address during the
// call.
type InPlace struct {
	Addr mem.Addr
	Data []byte
	Out  bool
	When When
}

// When says for which results an Out is copied back.
type When uint8

// The conditions under which the kernel has written an output.
const (
	OnSuccess   When = iota // ret >= 0, the whole of Len
	RetBytes                // ret >= 0, the first ret bytes (of the concatenation, for scattered buffers)
	RetElems                // ret >= 0, ret elements of Elem bytes
	LenBytes                // ret >= 0, as many bytes (of the concatenation) as the number at LenOff says
	OnInterrupt             // ret >= 0, or ret is -EINTR or -512 … -516 (the timespec of select and nanosleep)
	Always                  // whatever ret is
)
