package thaw

import (
	"encoding/binary"
	"fmt"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/tracer"
)

// This file finds and corrects the signal frames on the stacks of a process that moves.

// stackAbove reads up to 256 KiB of a stack, starting at sp rounded down to a multiple of 8.
func stackAbove(p *tracer.Process, sp mem.Addr) []byte {
	const depth = 256 << 10
	b := make([]byte, depth)
	n, _ := kern.ReadVM(p.PID, b, mem.Range{Start: sp &^ 7, End: sp&^7 + depth})
	if n <= 0 { // the stack ends within these 256 KiB: read it page by page
		for n = 0; n < depth; {
			step := mem.PageSize - int(sp&^7+mem.Addr(n))%mem.PageSize
			k, err := kern.ReadVM(p.PID, b[n:min(n+step, depth)], mem.Range{Start: sp&^7 + mem.Addr(n), End: sp&^7 + mem.Addr(min(n+step, depth))})
			n += max(k, 0)
			if err != nil {
				break
			}
		}
	}
	return b[:max(n, 0)]
}

// isFrame reports whether the word at offset i of stack b is the RIP of a complete signal frame. b
// begins at address base. isFrame checks the fields that the kernel writes around RIP. In struct
// ucontext these are uc_flags and a zero uc_link. In struct sigcontext they are EFLAGS, the code
// segment, and the pointer to the FPU state, which lies above the frame.
func isFrame(b []byte, i int, base uint64) bool {
	const toFlags, toLink, flags, segments, fpstate = 168, 160, 8, 16, 56
	if i < toFlags || i+fpstate+8 > len(b) {
		return false
	}
	word := binary.LittleEndian.Uint64
	const userCode, always, most = 0x33, 2, 1<<22 - 1
	fp := word(b[i+fpstate:])
	return word(b[i-toFlags:]) <= 7 && word(b[i-toLink:]) == 0 &&
		word(b[i+flags:])&always != 0 && word(b[i+flags:]) <= most &&
		word(b[i+segments:])&0xffff == userCode &&
		fp > base+uint64(i) && fp < base+uint64(i)+64<<10
}

// startAgain rewrites the RIP of stopped threads, and of the signal frames on their stacks. The
// callback again returns the new address, or false if rip needs no change.
func startAgain(p *tracer.Process, again func(rip uint64) (uint64, bool)) error {
	for _, t := range p.Held() {
		if to, in := again(t.Regs.RIP); in {
			t.Regs.RIP, t.Regs.OrigRAX = to, abi.NoCall
		}
		sp := mem.Addr(t.Regs.RSP) &^ 7
		b := stackAbove(p, sp)
		for i := 0; i+8 <= len(b); i += 8 {
			to, in := again(binary.LittleEndian.Uint64(b[i:]))
			if !in || !isFrame(b, i, uint64(sp)) {
				continue
			}
			if _, err := p.WriteMemory(sp+mem.Addr(i), binary.LittleEndian.AppendUint64(nil, to)); err != nil {
				return fmt.Errorf("correct a signal frame: %w", err)
			}
		}
	}
	return nil
}

// signalStack is the size of an alternate signal stack that has room for the registers of every
// processor: SIGSTKSZ of the C libraries.
const signalStack = 8192

// checkSignalStack refuses a guest's thread whose alternate signal stack may be too small for the
// frames of this processor.
func checkSignalStack(th *image.Thread, own []byte) error {
	size := kern.XStateSize(own)
	if alt := th.Alt; alt.Flags&abi.SSDisable == 0 && size > len(th.XState) && alt.Size < signalStack {
		return fmt.Errorf("the alternate signal stack of thread %d has %d bytes, too few for the registers that this processor saves there (%d bytes)",
			th.TID, alt.Size, size)
	}
	return nil
}

// fitFrames adapts the signal frames on the stacks of thread th to the XSAVE layout of this
// processor. This kernel expects that layout when the handlers return. The thread comes from a
// processor with another layout.
func fitFrames(p *tracer.Process, th *image.Thread, own []byte) error {
	size := kern.XStateSize(own)
	const toSP, toFP = 8, 56 // offsets in struct sigcontext: RSP below RIP, fpstate above it
	type span struct{ from, to mem.Addr }
	var seen []span
	le := binary.LittleEndian
	// A handler on an alternate stack has interrupted code on another stack, which may have more
	// frames.
	for next := []mem.Addr{mem.Addr(th.Regs.RSP)}; len(next) > 0 && len(seen) < 16; next = next[1:] {
		sp := next[0] &^ 7
		known := false
		for _, s := range seen {
			known = known || sp >= s.from && sp < s.to
		}
		if known {
			continue
		}
		b := stackAbove(p, sp)
		seen = append(seen, span{sp, sp + mem.Addr(len(b)) + 1})
		for i := 0; i+8 <= len(b); i += 8 {
			if !isFrame(b, i, uint64(sp)) {
				continue
			}
			if err := fitFrame(p, mem.Addr(le.Uint64(b[i+toFP:])), size); err != nil {
				return err
			}
			next = append(next, mem.Addr(le.Uint64(b[i-toSP:])))
		}
	}
	return nil
}

// fitFrame corrects the XSAVE area at fp of a signal frame.
func fitFrame(p *tracer.Process, fp mem.Addr, size int) error {
	var x kern.FrameXState
	if n, err := p.ReadMemory(fp, x[:]); err != nil || n < len(x) {
		return nil // these bytes only looked like a frame
	}
	is, must := x.FitFrame(size)
	var end [4]byte
	if n, err := p.ReadMemory(fp+mem.Addr(is), end[:]); is == 0 || err != nil || n < len(end) || binary.LittleEndian.Uint32(end[:]) != kern.FrameEnd {
		return nil
	}
	if _, err := p.WriteMemory(fp+mem.Addr(must), end[:]); err != nil {
		return fmt.Errorf("correct the registers in a signal frame: %w", err)
	}
	if _, err := p.WriteMemory(fp, x[:]); err != nil {
		return fmt.Errorf("correct the registers in a signal frame: %w", err)
	}
	return nil
}
