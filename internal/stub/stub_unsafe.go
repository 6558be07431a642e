package stub

import (
	"encoding/binary"
	"fmt"
	"unsafe"

	"mosix/internal/mem"
)

func blobAddr() unsafe.Pointer

// blob is the code itself. Only the assembly of blobAddr uses it, for its address.
//
//lint:ignore U1000 the assembly refers to it
func blob()

// Numbers of the MARK(n) labels in the assembly.
const (
	markEntry    = 1
	markSingle   = 2
	markBatch    = 3
	markBatchEnd = 4
	markLoop     = 5
	markTaken    = 6
	markCallSys  = 7
	markCallEnd  = 8
	markRecorder = 9
	markRestorer = 10
	markKeeper   = 11
	markClock    = 12
	markEnd      = 13
	markDay      = 14
	markTime     = 15
	markClone    = 16
	markCloneEnd = 17
	markFault    = 18
	markFront    = 19
	marks        = 19
)

// Offsets of labels in the code.
type Offsets struct {
	Entry, Single, Batch, BatchEnd, Loop, Taken, CallSys, CallEnd, Recorder, Restorer, Keeper, Clock, Day, Time mem.Addr
	// Clone and CloneEnd enclose the system call of a slot with SlotClone.
	Clone, CloneEnd mem.Addr
	// Fault and FaultEnd enclose the fault handler.
	Fault, FaultEnd mem.Addr
	// Front and FrontEnd enclose the handler of SIGSEGV for OtherFaults.
	Front, FrontEnd mem.Addr
}

// Code is the stub's machine code, with the offsets of its labels.
type Code struct {
	Bytes []byte
	At    Offsets
}

// Load returns a copy of the stub's code, which is part of this program.
func Load() *Code {
	b := unsafe.Slice((*byte)(blobAddr()), CodeSize)
	var at [marks + 1]int
	for i := 0; i+8 <= len(b); i++ {
		if b[i] == 0x0f && b[i+1] == 0x1f && b[i+2] == 0x84 && b[i+3] == 0 {
			if m := binary.LittleEndian.Uint32(b[i+4:]); m>>16 == 0x4d53 {
				n := int(m & 0xffff)
				if n <= marks && at[n] == 0 {
					at[n] = i + 8
				}
				if n == markEnd {
					break
				}
			}
		}
	}
	for n := 1; n <= marks; n++ {
		if at[n] == 0 {
			panic(fmt.Sprintf("stub: mark %d is missing in the code: the assembler has changed it", n))
		}
	}
	a := func(n int) mem.Addr { return mem.Addr(at[n]) }
	return &Code{
		Bytes: append([]byte(nil), b[:at[markEnd]]...),
		At: Offsets{
			Entry: a(markEntry), Single: a(markSingle), Batch: a(markBatch), BatchEnd: a(markBatchEnd) - 8, Loop: a(markLoop),
			Taken: a(markTaken), CallSys: a(markCallSys), CallEnd: a(markCallEnd) - 8, Recorder: a(markRecorder),
			Restorer: a(markRestorer), Keeper: a(markKeeper), Clock: a(markClock),
			Day: a(markDay), Time: a(markTime), Clone: a(markClone) - 8, CloneEnd: a(markCloneEnd), Fault: a(markFault), FaultEnd: a(markFront) - 8,
			Front: a(markFront), FrontEnd: a(markEnd) - 8,
		},
	}
}
