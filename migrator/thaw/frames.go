package thaw

import (
	"encoding/binary"
	"fmt"
	"sync"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/tracer"
)

// This file finds and corrects the signal frames on the stacks of a process that moves.

// stackDepth is how many bytes of a stack are searched for signal frames.
const stackDepth = 256 << 10

// stacks has buffers for stackAbove. Each copy of a guest reads all its stacks.
var stacks = sync.Pool{New: func() any { return new([stackDepth]byte) }}

// stackAbove reads a stack into b, starting at sp, and returns the part that exists.
func stackAbove(p *tracer.Process, sp mem.Addr, b []byte) []byte {
	n, err := kern.ReadVM(p.PID, b, mem.Range{Start: sp, End: sp + mem.Addr(len(b))})
	if err != nil || n <= 0 { // the stack ends within b: read it page by page
		for n = 0; n < len(b); {
			end := min(n+mem.PageSize-int(sp+mem.Addr(n))%mem.PageSize, len(b))
			k, err := kern.ReadVM(p.PID, b[n:end], mem.Range{Start: sp + mem.Addr(n), End: sp + mem.Addr(end)})
			if n += max(k, 0); err != nil {
				break
			}
		}
	}
	return b[:n]
}

// eachFrame calls f for each signal frame on the stack of a thread with the registers r. The frame's RIP is at
// offset i of b, and at the address at.
func eachFrame(p *tracer.Process, r *abi.Regs, f func(b []byte, i int, at mem.Addr) error) error {
	buffer := stacks.Get().(*[stackDepth]byte)
	defer stacks.Put(buffer)
	sp := mem.Addr(r.RSP) &^ 7
	b := stackAbove(p, sp, buffer[:min(r.FSBase-uint64(sp), stackDepth)]) // C libraries put a thread's data above its stack
	for i := 0; i+frameSegments < len(b); i += 8 {
		if b[i+frameSegments] == userCode && isFrame(b, i, uint64(sp)) {
			if err := f(b, i, sp+mem.Addr(i)); err != nil {
				return fmt.Errorf("correct a signal frame: %w", err)
			}
		}
	}
	return nil
}

// The offset of the code segment above the RIP of a frame, and its value.
const frameSegments, userCode = 16, 0x33

// isFrame reports whether the word at offset i of stack b is the RIP of a complete signal frame. b
// begins at address base. isFrame checks the fields that the kernel writes around RIP. In struct
// ucontext these are uc_flags and a zero uc_link. In struct sigcontext they are EFLAGS, the code
// segment, and the pointer to the FPU state, which lies above the frame.
func isFrame(b []byte, i int, base uint64) bool {
	const toFlags, toLink, flags, fpstate = 168, 160, 8, 56
	if i < toFlags || i+fpstate+8 > len(b) {
		return false
	}
	word := binary.LittleEndian.Uint64
	const always, most = 2, 1<<22 - 1
	fp := word(b[i+fpstate:])
	return word(b[i-toFlags:]) <= 7 && word(b[i-toLink:]) == 0 &&
		word(b[i+flags:])&always != 0 && word(b[i+flags:]) <= most &&
		word(b[i+frameSegments:])&0xffff == userCode &&
		fp > base+uint64(i) && fp < base+uint64(i)+64<<10
}

// startAgain rewrites the RIP of stopped threads, and of the signal frames on their stacks. The
// callback again returns the new address, or false if rip needs no change.
func startAgain(p *tracer.Process, again func(rip uint64) (uint64, bool)) error {
	for _, t := range p.Held() {
		if to, in := again(t.Regs.RIP); in {
			t.Regs.RIP, t.Regs.OrigRAX = to, abi.NoCall
		}
		if err := eachFrame(p, &t.Regs, func(b []byte, i int, at mem.Addr) (err error) {
			if to, in := again(le.Uint64(b[i:])); in {
				_, err = p.WriteMemory(at, le.AppendUint64(nil, to))
			}
			return err
		}); err != nil {
			return err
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
		b := stackAbove(p, sp, make([]byte, stackDepth))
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
