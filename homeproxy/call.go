package homeproxy

import (
	"time"

	"mosix/homeproxy/namecache"
	"mosix/internal/mem"
)

// Memory is the memory of a process: the guest's on the host, a plain buffer in tests. Both methods
// copy as many bytes as are accessible. They return an error only if no byte is accessible.
type Memory interface {
	ReadMemory(a mem.Addr, b []byte) (int, error)
	WriteMemory(a mem.Addr, b []byte) (int, error)
}

// Prober is a Memory that can tell, without writing, how many of the n bytes at address a are
// writable.
type Prober interface {
	Writable(a mem.Addr, n int) int
}

// Blob is a piece of guest memory with its address in the guest.
type Blob struct {
	Addr mem.Addr
	Data []byte
}

// Request is a forwarded call on its way from host to home. It has the registers and a copy of all
// memory that the call reads. Guest memory is copied once, and the copy is checked. So a guest
// cannot change an argument after the check.
type Request struct {
	Nr   uint32
	Args [6]uint64
	Mask uint64 // the thread's signal mask, if the row asks for it (Row.NeedsMask)
	In   []Blob

	// Heard is the serial number of the last signal that the host had received from home when the
	// call began. Only rt_sigtimedwait sets it: the call must not overtake a signal on its way to
	// the host.
	Heard uint64

	// Device asks whether the descriptor is a device that is the same on every node.
	Device bool

	// More says that this is a piece of a larger transfer, which continues if the descriptor is a
	// regular file. Home must then set Result.Regular, which matters if the whole piece was
	// transferred.
	More bool

	// Room asks how many more bytes can surely be written to the regular file of a write.
	Room bool

	// Then lists further writes of the same thread. Home makes each write only if the previous one
	// wrote all its bytes. Their serial numbers follow this request's. Home sends a result only for
	// the last write that it makes.
	Then []Request

	// File asks for the description of the file that the call uses or opens.
	File bool

	// Shared says that the host has mounts that are declared shared between nodes.
	Shared bool

	// Position asks for the file position of the call's descriptor, which the host wants to track
	// locally.
	Position bool

	// Owed says that the host has answered this call already. If it fails, home keeps the error for
	// the process. See MayOwe.
	Owed bool
	// Copy is the number of the copy in which the thread stands at this call; 0: there is none.
	Copy uint64
}

// Result is home's answer to a Request: the return value, and all memory that the call has written.
type Result struct {
	Ret     int64 // a value, -errno, or a restart code (-512 … -516) if cancelled
	Out     []Blob
	Regular bool // the descriptor is a regular file: a transfer that was split continues
	AtHome  bool // the call was not made: the process must make it at home
	// Homeward says that the process must come home before the thread gets this result, because a
	// mapped file has changed, or because Cancel has ended a read below SO_RCVLOWAT or VMIN.
	Homeward bool
	// NeedsCopy says that the call was not made: home needs a copy in which the thread stands at it.
	NeedsCopy bool
	// Kept says that home keeps this result with the copy that Request.Copy names.
	Kept   bool
	Device Device
	View   View // the /proc file that was read, if it shows the process's memory usage

	// Room is how many bytes can surely be written to the regular file. 0 means that home must
	// answer each write.
	Room uint32

	Left time.Duration // remaining timeout of an interrupted call on a socket
	Took time.Duration // how long the call has taken at home; 0: not known

	Vouch *namecache.Vouch // lets the host cache the answer, or nil
	File  *File

	// Position is the descriptor's file position after the call, plus 1. It is set only if no other
	// descriptor shares the position. 0 means that home keeps track of the position.
	Position uint64
}

// Plan is a Request laid out in a slot of the shadow. It has the registers, the data to write
// before the call, and the outputs to read after it. Offsets count from the start of the slot's
// data area.
type Plan struct {
	Nr     uint32
	Args   [6]uint64
	Writes []Write
	Outs   []Out

	// InPlace areas are mapped in the shadow at the program's own addresses, which Args contains
	// unchanged. The kernel's restart block keeps pointers to them (poll, nanosleep,
	// clock_nanosleep). Data is an area's content before the call. If Out is set, the whole area is
	// read back after the call.
	InPlace []InPlace
}

// Write is data to put at an offset of the slot before the call.
type Write struct {
	Off  int
	Data []byte
}

// Out is a part of the slot to carry back after the call.
type Out struct {
	Addr mem.Addr // address in the guest
	Off  int      // offset in the slot
	Len  int      // maximum length in bytes
	When When
	Min  int64 // a successful call has this output only if it returns at least Min

	Skip   int // for RetBytes and LenBytes: total length of the preceding buffers
	Elem   int // for RetElems: size of an element in bytes
	LenOff int // for LenBytes: offset of the 32-bit length in the slot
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
	OnSuccess   When = iota // if ret >= 0: all Len bytes
	RetBytes                // if ret >= 0: the first ret bytes, counted across all buffers
	RetElems                // if ret >= 0: ret elements of Elem bytes
	LenBytes                // if ret >= 0: the length stored at LenOff, counted across all buffers
	OnInterrupt             // if ret >= 0, -EINTR or -512 … -516 (as for the rem of nanosleep)
	Always                  // for every result
)
