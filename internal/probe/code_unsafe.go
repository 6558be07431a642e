package probe

import (
	"bytes"
	"unsafe"
)

func codeAddr() unsafe.Pointer

// code is the program itself. Only the assembly of codeAddr uses it, for its address.
//
//lint:ignore U1000 the assembly refers to it
func code()

const stepSize = unsafe.Sizeof(step{})

// The assembly reads requestSize bytes. This line compiles only if request has that size.
var _ = [1]struct{}{}[requestSize-unsafe.Sizeof(request{})]

// handlerMark precedes the signal handler, and endMark follows the last instruction.
var (
	handlerMark = []byte{0x52, 0x4f, 0x42, 0x50, 0x21, 0x53, 0x49, 0x47}
	endMark     = []byte{0x52, 0x4f, 0x42, 0x50, 0x21, 0x44, 0x4e, 0x45}
)

// machineCode returns the instructions of the program, and the offset of its signal handler.
func machineCode() (code []byte, handler uint64) {
	b := unsafe.Slice((*byte)(codeAddr()), codeMax)
	at, end := bytes.Index(b, handlerMark), bytes.Index(b, endMark)
	if at < 0 || end < at {
		panic("probe: the marks in the code are missing: it is longer than codeMax")
	}
	return bytes.Clone(b[:end]), uint64(at + len(handlerMark))
}
