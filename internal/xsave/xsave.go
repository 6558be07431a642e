// Package xsave converts the extended registers of a thread between processors, and between the forms of
// ptrace and of signal frames (Intel's Software Developer's Manual, volume 1, 13.4). Its one invariant: a
// conversion keeps each register that is not zero, or fails. PKRU is the exception.
package xsave

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// Register sets, as bits of XCR0.
const (
	MPX    = 3 << 3
	AVX512 = 7 << 5
	PKRU   = 1 << 9
	Tiles  = 3 << 17
	// Apart are k0-7 and zmm16-31. No instruction of a processor without AVX-512 changes them.
	Apart = 1<<5 | 1<<7

	legacy   = 3 // x87 and SSE
	tileData = 1 << 18
)

// Offsets in an area.
const (
	atEnabled = 464 // from ptrace: XCR0
	atMagic   = 464 // in a frame: struct _fpx_sw_bytes, up to atSize
	atLength  = 468
	atSets    = 472
	atSize    = 480
	atUsed    = 512 // XSTATE_BV: the sets that are not in their initial state
	least     = 576

	magic1, magic2 = 0x46505853, 0x46505845
)

// MostBytes is more than the size of any area.
const MostBytes = 12 << 10

var le = binary.LittleEndian

// ErrLacking says that a processor lacks register sets that a program has used.
var ErrLacking = errors.New("the program has used registers that this processor does not have")

// Place is the position of a register set in an area, in bytes. Nodes send it to each other.
type Place struct {
	Offset uint32 `json:"offset"`
	Size   uint32 `json:"size"`
}

var intel = map[int]Place{2: {576, 256}, 3: {960, 64}, 4: {1024, 64}, 5: {1088, 64}, 6: {1152, 512}, 7: {1664, 1024},
	9: {2688, 8}, 17: {2752, 64}, 18: {2816, 8192}, 19: {960, 128}}

// PlaceOf returns the place of the set with this bit number in an area of size bytes, or zero. The size tells the
// two layouts apart: AMD leaves no room for MPX. So a frame or a checkpoint needs no description of its processor.
func PlaceOf(set, size int) Place {
	const amdEnd, gap = 2432, 256
	p := intel[set]
	if set >= 5 && set <= 9 && p.Size > 0 && (size == amdEnd || size == amdEnd+8) {
		p.Offset -= gap
	}
	if int(p.Offset+p.Size) > size {
		return Place{}
	}
	return p
}

// Area has the registers of a thread, as ptrace gives them.
type Area []byte

func (a Area) word(at int) uint64 {
	if len(a) < least {
		return 0
	}
	return le.Uint64(a[at:])
}

// Sets returns the register sets of the processor that a comes from.
func (a Area) Sets() uint64 { return a.word(atEnabled) }

func (a Area) part(set int) []byte {
	p := PlaceOf(set, len(a))
	return a[p.Offset:][:p.Size]
}

// Holds returns those of the sets in which a register may differ from zero.
func (a Area) Holds(sets uint64) uint64 {
	sets &= a.word(atUsed)
	for i := range 64 {
		if b := a.part(i); len(b) > 0 && slices.Max(b) == 0 {
			sets &^= 1 << i
		}
	}
	return sets
}

// Without returns a copy of a in which the sets are zero.
func (a Area) Without(sets uint64) Area {
	out := Area(bytes.Clone(a))
	if len(a) >= least {
		le.PutUint64(out[atUsed:], a.word(atUsed)&^sets)
	}
	return out
}

// Like returns a in the layout of own. If the processor of a lacks PKRU or Apart, they come from own.
func (a Area) Like(own Area) (Area, error) {
	switch {
	case len(a) < least || len(own) < least:
		return nil, fmt.Errorf("convert an XSAVE area of %d bytes to one of %d: each needs at least %d", len(a), len(own), least)
	case len(a) == len(own) && a.Sets() == own.Sets():
		return a, nil
	}
	if more := a.Holds(^(own.Sets() | PKRU)); more != 0 {
		return nil, fmt.Errorf("%w (XSAVE component bits %#x)", ErrLacking, more)
	}
	out, used := make(Area, len(own)), a.word(atUsed)&legacy
	copy(out, a[:atEnabled])
	for i := 2; i < 64; i++ {
		from, bit := a, uint64(1)<<i
		if bit&(PKRU|Apart)&^a.Sets() != 0 {
			from = own
		}
		if bit&own.Sets()&from.word(atUsed) == 0 {
			continue
		}
		if used |= bit; copy(out.part(i), from.part(i)) == 0 {
			return nil, fmt.Errorf("convert an XSAVE area of %d bytes to one of %d: the place of component %d is not known", len(a), len(own), i)
		}
	}
	le.PutUint64(out[atEnabled:], own.Sets())
	le.PutUint64(out[atUsed:], used)
	return out, nil
}

// OfFrame returns the registers at the start of b, to which fpstate of a signal frame points. It returns nil
// if b has none.
func OfFrame(b []byte) Area {
	if len(b) < least || le.Uint32(b[atMagic:]) != magic1 {
		return nil
	}
	size := int(le.Uint32(b[atSize:]))
	if size < least || size+4 > len(b) || le.Uint32(b[size:]) != magic2 {
		return nil
	}
	a, sets := Area(bytes.Clone(b[:size])), le.Uint64(b[atSets:])
	clear(a[atEnabled:atUsed])
	le.PutUint64(a[atEnabled:], sets)
	le.PutUint64(a[atUsed:], a.word(atUsed)&sets)
	return a
}

// FrameSize returns the size of a in a signal frame. A process has tile data there only if it asks for them.
func (a Area) FrameSize() int {
	if a.Sets()&tileData != 0 {
		return min(len(a), int(intel[18].Offset))
	}
	return len(a)
}

// Suits reports whether the kernel that has given own restores a from a signal frame.
func (a Area) Suits(own Area) bool {
	return a.Sets()|tileData == own.Sets()|tileData && a.FrameSize() == own.FrameSize()
}

// Frame is the reverse of OfFrame, without tile data. Linux 6.15 to 7.0 look for the end mark at their own size,
// and silently drop AVX if it is not there. So it stands at both sizes that a process can have.
func (a Area) Frame() []byte {
	b, size := le.AppendUint32(a.Without(tileData), magic2), uint32(a.FrameSize())
	le.PutUint32(b[atMagic:], magic1)
	le.PutUint32(b[atLength:], size+4)
	le.PutUint64(b[atSets:], a.Sets()&^tileData)
	le.PutUint32(b[atSize:], size)
	le.PutUint32(b[size:], magic2)
	return b
}
