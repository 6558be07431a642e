package thaw

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/tracer"
)

// This file finds and corrects the signal frames on the stacks of a process that moves.

// How many bytes of a stack are searched for signal frames: if its end is unknown, and at most.
const stackDepth, mostDepth = 256 << 10, 8 << 20

// stacks has buffers for stackAbove. Each copy of a guest reads all its stacks.
var stacks = sync.Pool{New: func() any { return new(make([]byte, stackDepth)) }}

// stackAbove reads a stack into b, starting at sp, and returns the part that exists.
func stackAbove(p *tracer.Process, sp mem.Addr, b []byte) []byte {
	n, _ := kern.ReadVM(p.PID, b, mem.Range{Start: sp, End: sp + mem.Addr(len(b))}) // the stack may end within b
	// Linux returns the pages before a gap, but its manual does not promise that.
	if n <= 0 {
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

// usedStack reads the stack above sp into buffer, which it may enlarge. tls is the FS base of the thread.
func usedStack(p *tracer.Process, sp, tls mem.Addr, buffer *[]byte) []byte {
	const mainStacks = 0x7ffc << 32 // Linux puts the main stack into the last 16 GiB
	depth := min(tls-sp, mostDepth) // C libraries put a thread's data above its stack
	b := stackAbove(p, sp, (*buffer)[:min(depth, stackDepth)])
	if len(b) < stackDepth {
		return b
	}
	self := make([]byte, 8) // their data begins with its own address, unlike that of Go
	if stackAbove(p, tls, self); sp >= mainStacks || depth < mostDepth && mem.Addr(le.Uint64(self)) == tls {
		*buffer = slices.Grow((*buffer)[:0], int(depth))
		return stackAbove(p, sp, (*buffer)[:depth])
	}
	return b
}

// eachFrame calls f for each signal frame on the stacks of a thread with the registers r. The frame's RIP is at
// offset i of b, and at the address at.
func eachFrame(p *tracer.Process, r *abi.Regs, f func(b []byte, i int, at mem.Addr) error) error {
	buffer := stacks.Get().(*[]byte)
	defer stacks.Put(buffer)
	var seen []mem.Range
	isSeen := func(a mem.Addr) bool {
		return slices.ContainsFunc(seen, func(x mem.Range) bool { return x.Contains(a) })
	}
	for next := []uint64{r.RSP}; len(next) > 0 && len(seen) < 16; next = next[1:] {
		sp := mem.Addr(next[0]) &^ 7
		if isSeen(sp) {
			continue
		}
		b := usedStack(p, sp, mem.Addr(r.FSBase), buffer)
		for i := 0; i+frameSegments < len(b); i += 8 {
			if b[i+frameSegments] != userCode || !isFrame(b, i, uint64(sp)) || isSeen(sp+mem.Addr(i)) {
				continue
			}
			next = append(next, le.Uint64(b[i-8:])) // a handler on an alternate stack has interrupted another stack
			if err := f(b, i, sp+mem.Addr(i)); err != nil {
				return fmt.Errorf("correct a signal frame: %w", err)
			}
		}
		seen = append(seen, mem.Range{Start: sp, End: sp + mem.Addr(len(b)) + 1})
	}
	return nil
}

// The offsets of fpstate and of the code segment above the RIP of a frame, and that segment's value.
const frameToFP, frameSegments, userCode = 56, 16, 0x33

// isFrame reports whether the word at offset i of stack b is the RIP of a complete signal frame. b
// begins at address base. isFrame checks the fields that the kernel writes around RIP. In struct
// ucontext these are uc_flags and a zero uc_link. In struct sigcontext they are EFLAGS, the code
// segment, and the pointer to the FPU state, which lies above the frame or comes from putAside.
func isFrame(b []byte, i int, base uint64) bool {
	const toFlags, toLink, flags = 168, 160, 8
	if i < toFlags || i+frameToFP+8 > len(b) {
		return false
	}
	word := binary.LittleEndian.Uint64
	const always, most = 2, 1<<22 - 1
	fp := word(b[i+frameToFP:])
	return word(b[i-toFlags:]) <= 7 && word(b[i-toLink:]) == 0 &&
		word(b[i+flags:])&always != 0 && word(b[i+flags:]) <= most &&
		word(b[i+frameSegments:])&0xffff == userCode &&
		(fp > base+uint64(i) && fp < base+uint64(i)+64<<10 || fp%mem.PageSize == asideOff)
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

// StandsAt reports whether a stopped thread of p stands at an address that in accepts, or returns there from a handler.
func StandsAt(p *tracer.Process, in func(rip uint64) bool) (yes bool) {
	_ = startAgain(p, func(rip uint64) (uint64, bool) { // it writes nothing
		yes = yes || in(rip)
		return 0, false
	})
	return yes
}
