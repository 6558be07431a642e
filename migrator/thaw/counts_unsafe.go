package thaw

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"unsafe"

	"mosix/migrator/libc"
)

func countsAddr() unsafe.Pointer

// counts is the assembly code that is copied into a page of counts. Go never calls it: countsAddr
// only takes its address.
//
//lint:ignore U1000 the assembly refers to it
func counts()

// countCode is the code of a page of counts, with the offsets of its functions.
type countCode struct {
	bytes   []byte
	entries map[libc.Kind]uint32
	clock   uint32
	again   [4]countWindow
}

// loadCounts copies the code out of this program. It finds the offsets by the MARK instructions in
// the code, as package stub does.
func loadCounts() countCode {
	const most, marks, markSize = countJumpsOff - countCodeOff, 14, 8
	b := unsafe.Slice((*byte)(countsAddr()), most)
	var at [marks + 1]uint32 // offset after each mark
	for n := uint32(1); n <= marks; n++ {
		i := bytes.Index(b, binary.LittleEndian.AppendUint32([]byte{0x0f, 0x1f, 0x84, 0}, 0x4d430000+n))
		if i < 0 {
			panic(fmt.Sprintf("thaw: mark %d is missing in the code of counts: the assembler has changed it", n))
		}
		at[n] = uint32(i + markSize)
	}
	return countCode{
		bytes: bytes.Clone(b[:at[marks]-markSize]), clock: at[8],
		entries: map[libc.Kind]uint32{
			libc.Getrusage: at[1], libc.Times: at[4], libc.AfterWait: at[7],
			libc.BeforeCancellable: at[10], libc.AfterCancellable: at[11], libc.AfterPread: at[12], libc.AfterRead: at[13],
		},
		again: [4]countWindow{{at[2], at[3] - markSize}, {at[5], at[6] - markSize}, {at[8], at[9] - markSize}},
	}
}

// entry returns the entry at offset off in the region of the guest.
func (h *HostCounts) entry(off int) *countEntry {
	return (*countEntry)(unsafe.Pointer(&h.region.B[off]))
}
