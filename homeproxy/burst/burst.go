// Package burst lets a shadow execute the instructions by which its guest touches anchored memory:
// shared memory that stays at home (decision 0035). Its one invariant: for any input from a host,
// the compiled code runs a bounded number of instructions. It uses only registers, its own stack
// and one anchored area.
package burst

import (
	"encoding/binary"

	"mosix/internal/abi"
)

// Call is the system call number of a request that carries a Touch. No kernel has such a system
// call.
const Call = 0x4d5359

// ReadOnly is the first argument of such a request if the burst must end before its first write.
const ReadOnly = 1

// State holds the registers that a burst can change.
type State struct {
	Regs   [16]uint64 // indexed by x86 register number; RSP is not used
	Flags  uint64     // RFLAGS; only the arithmetic flags are used
	Next   int64      // bytes from the touching instruction to where the guest continues
	Vector [16]byte   // the XMM register of the touching instruction, if it has one
}

// Touch is an instruction that has touched anchored memory, with the code around it.
type Touch struct {
	State
	Code [Before + After]byte // the touching instruction begins at offset Before
}

// Before and After are the sizes of the code in a Touch that precedes the touching instruction, and
// that begins with it. Earlier code is included because loops jump back to it.
const (
	Before = 64
	After  = 128
)

// Unreadable fills the parts of Touch.Code that the guest cannot execute. It ends a burst.
const Unreadable = 0xcc

const (
	arithmetic = 0x8d5 // CF, PF, AF, ZF, SF and OF
	rsp        = 4
)

// numbered returns the registers of r in the order of State.Regs.
func numbered(r *abi.Regs) [16]*uint64 {
	return [16]*uint64{&r.RAX, &r.RCX, &r.RDX, &r.RBX, new(uint64), &r.RBP, &r.RSI, &r.RDI, &r.R8, &r.R9, &r.R10, &r.R11, &r.R12, &r.R13, &r.R14, &r.R15}
}

// StateOf returns the state of a thread, without Vector.
func StateOf(r abi.Regs) State {
	s := State{Flags: r.EFlags & arithmetic}
	for i, from := range numbered(&r) {
		s.Regs[i] = *from
	}
	return s
}

// Apply sets r, the registers of a thread at the touching instruction, to their values after the
// burst.
func (s *State) Apply(r *abi.Regs) {
	for i, to := range numbered(r) {
		*to = s.Regs[i]
	}
	r.EFlags = r.EFlags&^arithmetic | s.Flags&arithmetic
	r.RIP += uint64(s.Next)
}

// Encode returns the binary form of v: its fields in their order, little-endian.
func Encode[T State | Touch](v *T) []byte {
	b, _ := binary.Append(nil, le, v) // it fails only for a type of variable size
	return b
}

// Decode is the reverse of Encode. It returns false if b is too short.
func Decode[T State | Touch](b []byte, v *T) bool {
	_, err := binary.Decode(b, le, v)
	return err == nil
}

var le = binary.LittleEndian
