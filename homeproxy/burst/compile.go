package burst

import (
	"math"
	"math/bits"
	"slices"

	x86 "golang.org/x/arch/x86/x86asm"

	"mosix/internal/abi"
	"mosix/internal/mem"
)

// A burst is a copy of the touching instruction and of those that follow it. It ends before the
// first instruction that needs more than registers and the anchored area. So a compare-and-swap
// loop finishes at home, and does not starve when it competes with processes there.
//
// The shadow's thread enters a burst by rt_sigreturn, which loads all registers and blocks all
// signals.

// Limits of a burst.
const (
	CodeSize         = 4096 // bytes of compiled code
	mostInstructions = 40
	mostLoops        = 4096 // backward jumps that one burst may execute
)

// The data of a burst begins with a State. RSP points to its Vector, and the end of the burst
// pushes the other fields. After the State come the start address of the area and the number of
// backward jumps that are still allowed.
const (
	stackAt  = 18 * 8
	startAt  = 16 // startAt and loopsAt are offsets from stackAt
	loopsAt  = 24
	DataSize = stackAt + 32
)

// Place says where a burst runs.
type Place struct {
	Area       mem.Range
	Writable   bool
	Code, Data mem.Addr // addresses for Burst.Code and Burst.Data
	// After the burst, the shadow's thread continues with these registers, and with 0 in RAX.
	RIP, RSP, R15 mem.Addr
}

// Burst holds the bytes that a shadow needs to run a burst.
type Burst struct {
	Code    []byte
	Data    []byte // after the burst it begins with the encoded State
	Context []byte // struct ucontext; rt_sigreturn expects it at RSP
}

// Compile returns the burst for t. ok is false if the touching instruction is not allowed, accesses
// memory outside the area, or writes to a read-only area.
func Compile(t *Touch, p Place) (b Burst, ok bool) {
	r, xmm, ok := t.Operand()
	first, _ := decode(t.Code[Before:])
	if !ok || r.Start < p.Area.Start || r.End > p.Area.End || first.writes && !p.Writable || p.Area.Len() > math.MaxInt32 {
		return b, false
	}
	c := compiler{Place: p, source: t.Code[:], copies: map[int]int{}}
	c.finish()
	entry := len(c.out)
	if xmm >= 0 {
		c.moveVector(xmm, 0x10)
		c.emit(first.code...)
		c.moveVector(xmm, 0x11)
		c.leave(Before + len(first.code))
	} else {
		c.follow(Before)
	}
	c.followJumps()
	data := le.AppendUint64(le.AppendUint64(Encode(&t.State), uint64(p.Area.Start)), mostLoops)
	return Burst{c.out, data, context(&t.State, p.Code+mem.Addr(entry), p.Data+stackAt)}, len(c.out) <= CodeSize
}

// IsLoad reports whether the touching instruction only reads, and the burst writes nothing through its base register.
// Such a burst loses little if it must end before its first write.
func (t *Touch) IsLoad() bool {
	first, ok := decode(t.Code[Before:])
	if !ok || first.operand == nil || first.writes {
		return false
	}
	c := compiler{Place: Place{Area: mem.Range{End: mem.PageSize}, Writable: true}, source: t.Code[:], copies: map[int]int{}}
	c.follow(Before)
	c.followJumps()
	return !slices.Contains(c.stores, first.operand.Base)
}

// Shorten makes the burst with this data end at its next backward jump. Its thread must be stopped.
func Shorten(data []byte) { le.PutUint64(data[stackAt+loopsAt:], 1) }

// context returns a struct ucontext with the registers of s, and with all signals blocked.
func context(s *State, rip, sp mem.Addr) []byte {
	// keepStack is an invalid value of ss_flags, so the kernel leaves the alternate stack
	// unchanged.
	const keepStack, userSS = 0xff, 0x2b
	r := s.Regs
	words := [38]uint64{3: keepStack, 5: r[8], r[9], r[10], r[11], r[12], r[13], r[14], r[15], r[7], r[6], r[5], r[3], r[2], r[0], r[1],
		uint64(sp), uint64(rip), s.Flags & arithmetic, abi.UserCS64 | userSS<<48, 37: math.MaxUint64}
	var b []byte
	for _, w := range words {
		b = le.AppendUint64(b, w)
	}
	return b
}

type compiler struct {
	Place
	source []byte
	out    []byte
	copies map[int]int // offsets in out, by offset in source
	jumps  []jump
	stores []x86.Reg // the base registers of the copied instructions that write to memory
}

// jump is an emitted jump whose target must be filled in. end is the offset in compiler.out at
// which the instruction ends. to is the offset of its target in compiler.source.
type jump struct{ end, to int }

// Opcodes: whole one-byte instructions, and the first bytes of longer ones.
const (
	pushRAX, popRAX = 0x50, 0x58
	pushf, popf     = 0x9c, 0x9d
	pushValue, jmp  = 0x68, 0xe9
	jnz, jbe        = 0x75, 0x76
)

func (c *compiler) emit(b ...byte) { c.out = append(c.out, b...) }

// emit32 emits b, followed by n as a 32-bit number.
func (c *compiler) emit32(n int, b ...byte) { c.out = le.AppendUint32(append(c.out, b...), uint32(n)) }

// follow copies instructions starting at offset at, until the burst ends or reaches an earlier
// copy.
func (c *compiler) follow(at int) {
	for {
		if _, copied := c.copies[at]; copied {
			c.jump(always, at)
			return
		}
		c.copies[at] = len(c.out)
		if at < 0 || at >= len(c.source) || len(c.copies) > mostInstructions {
			break
		}
		if cond, length, distance := decodeJump(c.source[at:]); length > 0 {
			if distance < 0 {
				c.emit(pushf, 0x48, 0xff, 0x4c, 0x24, 8+loopsAt) // dec qword [rsp+…]
				c.leaveUnless(jnz, at)
			}
			at += length
			if c.jump(cond, at+distance); cond == always {
				return
			}
			continue
		}
		in, ok := decode(c.source[at:])
		if !ok || in.xmm >= 0 || in.operand != nil && (in.writes && !c.Writable || uint64(in.size) > c.Area.Len()) {
			break
		}
		if in.operand != nil {
			c.guard(&in, at)
		}
		if in.writes {
			c.stores = append(c.stores, in.operand.Base)
		}
		if in.op != x86.NOP {
			c.emit(in.code...)
		}
		at += len(in.code)
	}
	c.leave(at)
}

// followJumps copies the targets of all jumps.
func (c *compiler) followJumps() {
	for i := 0; i < len(c.jumps); i++ {
		j := c.jumps[i]
		if _, copied := c.copies[j.to]; !copied {
			c.follow(j.to)
		}
		le.PutUint32(c.out[j.end-4:], uint32(c.copies[j.to]-j.end))
	}
}

func (c *compiler) jump(cond byte, to int) {
	if cond == always {
		c.emit32(0, jmp)
	} else {
		c.emit32(0, 0x0f, 0x80|cond)
	}
	c.jumps = append(c.jumps, jump{len(c.out), to})
}

// guard emits a bounds check for the instruction in, at source offset at. The check ends the burst
// unless the operand lies in the area.
func (c *compiler) guard(in *instruction, at int) {
	m := in.operand
	base, index, scale := byte(m.Base-x86.RAX), byte(rsp), byte(0) // in a SIB byte, RSP means no index
	if m.Index != 0 {
		index, scale = byte(m.Index-x86.RAX), byte(bits.TrailingZeros8(m.Scale))
	}
	c.emit(pushf, pushRAX)
	c.emit32(int(m.Disp), 0x48|index>>3<<1|base>>3, 0x8d, 0x84, scale<<6|index&7<<3|base&7) // lea rax, operand
	c.emit(0x48, 0x2b, 0x44, 0x24, 16+startAt)                                              // sub rax, [rsp+…]
	c.emit32(int(c.Area.Len())-in.size, 0x48, 0x3d)                                         // cmp rax, …
	c.emit(popRAX)
	c.leaveUnless(jbe, at)
}

// leaveUnless emits code that ends the burst at source offset at, unless the short jump op is
// taken. Both paths pop the flags.
func (c *compiler) leaveUnless(op byte, at int) {
	c.emit(op, 0, popf)
	from := len(c.out) - 1
	c.leave(at)
	c.out[from-1] = byte(len(c.out) - from)
	c.emit(popf)
}

// leave emits code that ends the burst. The guest continues at offset at of the source.
func (c *compiler) leave(at int) {
	c.emit32(at-Before, pushValue)
	c.emit32(-len(c.out)-5, jmp) // jump to offset 0, the code that finish emits
}

// finish emits the end of every burst, at offset 0. That code completes the State and returns to
// the stub.
func (c *compiler) finish() {
	c.emit(pushf)
	for r := byte(15); r < 16; r-- {
		c.emit(0x40|r>>3, pushRAX|r&7)
	}
	c.out = le.AppendUint64(append(c.out, 0x48, 0xbc), uint64(c.RSP)) // mov rsp, …
	c.out = le.AppendUint64(append(c.out, 0x49, 0xbf), uint64(c.R15)) // mov r15, …
	c.out = le.AppendUint64(append(c.out, 0x48, 0xb9), uint64(c.RIP)) // mov rcx, …
	c.emit(0x31, 0xc0, 0xff, 0xe1)                                    // xor eax, eax; jmp rcx
}

// moveVector emits MOVUPS between an XMM register and State.Vector: op 0x10 loads, 0x11 stores.
func (c *compiler) moveVector(xmm int, op byte) {
	c.emit(0x40|byte(xmm)>>3<<2, 0x0f, op, byte(xmm)&7<<3|rsp, 0x24)
}
