package burst

import (
	"bytes"
	"slices"

	x86 "golang.org/x/arch/x86/x86asm"

	"mosix/internal/mem"
)

// These lists hold the instructions that a shadow executes. None has an implicit operand other than
// RAX and RDX. Only those in the list aligned can fault inside an area.
var (
	lockable = []x86.Op{x86.ADD, x86.ADC, x86.SUB, x86.SBB, x86.AND, x86.OR, x86.XOR, x86.INC, x86.DEC, x86.NEG, x86.NOT,
		x86.XADD, x86.XCHG, x86.CMPXCHG, x86.BTS, x86.BTR, x86.BTC}
	reading = []x86.Op{x86.CMP, x86.TEST, x86.BT, x86.MUL, x86.IMUL} // these do not write to their memory operand
	bitwise = []x86.Op{x86.BT, x86.BTS, x86.BTR, x86.BTC}
	integer = slices.Concat(lockable, reading, []x86.Op{x86.MOV, x86.MOVZX, x86.MOVSX, x86.MOVSXD, x86.LEA, x86.CDQE,
		x86.SHL, x86.SHR, x86.SAR, x86.ROL, x86.ROR,
		x86.CMOVA, x86.CMOVAE, x86.CMOVB, x86.CMOVBE, x86.CMOVE, x86.CMOVNE, x86.CMOVG, x86.CMOVGE, x86.CMOVL, x86.CMOVLE, x86.CMOVS, x86.CMOVNS,
		x86.SETA, x86.SETAE, x86.SETB, x86.SETBE, x86.SETE, x86.SETNE, x86.SETG, x86.SETGE, x86.SETL, x86.SETLE, x86.SETS, x86.SETNS})
	aligned = []x86.Op{x86.MOVAPS, x86.MOVAPD, x86.MOVDQA}
	vector  = slices.Concat(aligned, []x86.Op{x86.MOVD, x86.MOVQ, x86.MOVSS, x86.MOVSD_XMM, x86.MOVUPS, x86.MOVUPD, x86.MOVDQU})
)

// instruction is an instruction that a shadow may execute.
type instruction struct {
	op      x86.Op
	code    []byte
	operand *x86.Mem // the memory operand; nil if there is none
	size    int      // size of the memory operand, in bytes
	writes  bool     // the instruction writes to its memory operand
	xmm     int      // the number of its XMM register, or -1
}

// decode returns the first instruction in code. ok is false if it is a jump or is not allowed.
func decode(code []byte) (in instruction, ok bool) {
	x, err := x86.Decode(code, 64)
	if err != nil {
		return in, false
	}
	in = instruction{op: x.Op, code: code[:x.Len], size: x.MemBytes, xmm: -1}
	if x.Op == x86.NOP { // compilers pad code with many forms of NOP; a burst omits them
		return in, bytes.IndexByte(in.code, lock) < 0
	}
	for i, arg := range x.Args {
		switch a := arg.(type) {
		case nil, x86.Imm:
		case x86.Reg:
			if a >= x86.X0 && a <= x86.X15 {
				in.xmm = int(a - x86.X0)
			} else if a < x86.AL || a > x86.R15 || a == x86.SPB || a == x86.SP || a == x86.ESP || a == x86.RSP {
				return in, false
			}
		case x86.Mem:
			if !addresses(a.Base) || a.Index != 0 && !addresses(a.Index) {
				return in, false
			}
			if x.Op != x86.LEA {
				in.operand, in.writes = &a, x.Op == x86.XCHG || i == 0 && !slices.Contains(reading, x.Op)
			}
		default:
			return in, false
		}
	}
	if _, fixed := x.Args[1].(x86.Imm); in.operand != nil && (in.size == 0 || slices.Contains(bitwise, x.Op) && !fixed) {
		return in, false // a bit offset in a register can reach beyond the operand
	}
	known := slices.Contains(integer, x.Op) && in.xmm < 0 || slices.Contains(vector, x.Op) && in.xmm >= 0 && in.operand != nil
	return in, known && in.hasPlainPrefixes()
}

// addresses reports whether r may be a part of an address. RSP and RIP may not, because they have
// other values in the shadow.
func addresses(r x86.Reg) bool { return r >= x86.RAX && r <= x86.R15 && r != x86.RSP }

// Instruction prefixes.
const word, lock, repne, rep, rex = 0x66, 0xf0, 0xf2, 0xf3, 0x40

// hasPlainPrefixes reports whether the prefixes are those that a compiler writes. With other
// prefixes, processors can disagree with the decoder.
func (in *instruction) hasPlainPrefixes() bool {
	b := in.code
	if b[0] == word || in.xmm >= 0 && (b[0] == repne || b[0] == rep) {
		// The prefix must select the opcode. The decoder ignores a prefix that does not, but the
		// processor rejects the instruction.
		if without, _ := x86.Decode(b[1:], 64); in.xmm >= 0 && without.Op == in.op && !isMMX(without) {
			return false
		}
		b = b[1:]
	}
	if b[0] == lock && in.writes && slices.Contains(lockable, in.op) {
		b = b[1:]
	}
	if b[0]&0xf0 == rex {
		b = b[1:]
	}
	others := []byte{word, lock, repne, rep, 0x67, 0x26, 0x2e, 0x36, 0x3e, 0x64, 0x65, 0x62, 0xc4, 0xc5} // address size, segments, EVEX, VEX
	return b[0]&0xf0 != rex && bytes.IndexByte(others, b[0]) < 0
}

func isMMX(x x86.Inst) bool {
	return slices.ContainsFunc(x.Args[:], func(a x86.Arg) bool { r, _ := a.(x86.Reg); return r >= x86.M0 && r <= x86.M7 })
}

// always is the condition code for JMP. Conditional jumps use the processor's codes, 0 to 15.
const always = 0xff

// decodeJump returns the condition and the length of the jump at the start of b. distance is the
// offset of the target from the end of the jump. length is 0 for other instructions.
func decodeJump(b []byte) (cond byte, length, distance int) {
	switch {
	case len(b) >= 2 && b[0]&0xf0 == 0x70:
		return b[0] & 15, 2, int(int8(b[1]))
	case len(b) >= 2 && b[0] == 0xeb:
		return always, 2, int(int8(b[1]))
	case len(b) >= 6 && b[0] == 0x0f && b[1]&0xf0 == 0x80:
		return b[1] & 15, 6, int(int32(le.Uint32(b[2:])))
	}
	return 0, 0, 0
}

// Operand returns the memory that the touching instruction uses, and the number of its XMM
// register, or -1. ok is false if a shadow does not execute this instruction.
func (t *Touch) Operand() (r mem.Range, xmm int, ok bool) {
	in, ok := decode(t.Code[Before:])
	if !ok || in.operand == nil {
		return r, -1, false
	}
	m := in.operand
	at := t.Regs[m.Base-x86.RAX] + uint64(int32(m.Disp))
	if m.Index != 0 {
		at += t.Regs[m.Index-x86.RAX] * uint64(m.Scale)
	}
	r = mem.Range{Start: mem.Addr(at), End: mem.Addr(at + uint64(in.size))}
	return r, in.xmm, r.End > r.Start && (at%16 == 0 || !slices.Contains(aligned, in.op))
}
