package eligible

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"mosix/internal/stub"
	"mosix/internal/xsave"
)

// This file says what a process needs to see only its home's processor on another one (decision 0047).

// Kind is equal for processors that a program cannot tell apart.
func (c CPU) Kind() string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, c.Vendor, c.Signature, c.Model, c.Words, c.XCR0, c.XSave)))
}

// convertible reports whether package xsave finds the registers of c.
func (c CPU) convertible() bool {
	size := 0
	for _, p := range c.XSave {
		size = max(size, int(p.Offset+p.Size))
	}
	for set, p := range c.XSave {
		if p.Size > 0 && p != xsave.PlaceOf(set, size) {
			return false
		}
	}
	return true
}

// isWide reports whether a feature needs the registers of AVX-512 or AMX, or is RTM. Its instructions raise
// SIGILL elsewhere, and glibc can do without them.
func isWide(name string) bool {
	return strings.HasPrefix(name, "avx512") || strings.HasPrefix(name, "amx") || name == "avx10" || name == "rtm" || name == "tsxldtrk"
}

// counted returns home's and the target's processor without what the process of f does not depend on there.
func (f *Facts) counted(to CPU) (CPU, CPU) {
	pair := [2]CPU{f.CPU, to}
	for i := range pair {
		c := &pair[i]
		if f.Portable {
			*c = c.portable()
		}
		if !f.CPU.convertible() || !to.convertible() {
			continue
		}
		if c.XCR0 &^= xsave.MPX; to.TrapsCPUID {
			*c = c.drop(isWide)
			c.XCR0 &^= xsave.AVX512 | xsave.Tiles
		}
	}
	return pair[0], pair[1]
}

// Passage says what a move to another processor needs.
type Passage struct {
	Host uint64 // for stub.Lacking.Host
	// Sets and Narrow are for libc.Need.
	Sets   uint64
	Narrow bool
}

// PassageTo returns what the process of f needs on a processor to which it can move.
func (f *Facts) PassageTo(to CPU) Passage {
	from := f.CPU
	var p Passage
	if len(Faulting(from, to))+len(Missing(from, to)) > 0 {
		p.Host = stub.LacksInstructions
	}
	if from.Kind() == to.Kind() {
		return p
	}
	others := (from.XCR0^to.XCR0)&^xsave.PKRU != 0
	if others || to.TrapsCPUID {
		p.Host |= stub.LacksInstructions | stub.OtherFaults
	}
	if !to.TrapsCPUID {
		p.Host |= stub.ShowsCPUID
	}
	if others {
		p.Sets = from.XCR0 &^ xsave.MPX
	}
	p.Narrow = !f.Portable && (from.has("avx512vl") && !to.has("avx512vl") || from.has("rtm") && !to.has("rtm"))
	return p
}
