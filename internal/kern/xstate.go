package kern

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// This file handles the XSAVE area of a thread, in the standard format (Intel's Software
// Developer's Manual, volume 1, 13.4). The processor defines the offset of each register set. PKRU,
// the register of protection key rights, is the last set before the AMX tiles. It lies at byte 2432
// on AMD's processors and at 2688 on Intel's. Processors without protection keys have no PKRU.

const (
	xstateMagic   = 464 // FP_XSTATE_MAGIC1, in signal frames only
	xstateExt     = 468 // size including FP_XSTATE_MAGIC2, in signal frames only
	xstateEnabled = 464 // in the area from ptrace: the register sets that the kernel saves
	xstateSets    = 472 // in signal frames: the register sets that the kernel saves
	xstateSize    = 480 // in signal frames: size of the area in bytes
	xstateUsed    = 512 // XSTATE_BV: the sets that are not in their initial state
	xstateLeast   = 576

	setAVX512 = 7 << 5
	setPKRU   = 1 << 9
	setTiles  = 1<<17 | 1<<18
	sizePKRU  = 8

	frameMagic1, frameMagic2 = 0x46505853, 0x46505845
)

// ErrRegisterSets says that a processor lacks register sets that a program has used.
var ErrRegisterSets = errors.New("the program has used registers that this processor does not have")

// placeOfPKRU returns the offset of PKRU in an XSAVE area of size bytes with the given register
// sets. It returns size if the area has no PKRU.
func placeOfPKRU(size int, sets uint64) int {
	const beforeTiles = 2688
	switch {
	case sets&setPKRU == 0:
		return size
	case sets&setTiles != 0:
		return beforeTiles
	}
	return size - sizePKRU
}

// fitXState converts b, the XSAVE area of another processor, to the layout of own, an area of this
// processor. Register sets other than PKRU must have the same offset in both, or be unused. If this
// processor has no PKRU, the value in b is dropped. If b has no PKRU, the thread keeps its current
// value.
func fitXState(b, own []byte) ([]byte, error) {
	le := binary.LittleEndian
	if len(b) < xstateLeast || len(own) < xstateLeast {
		return nil, fmt.Errorf("convert an XSAVE area of %d bytes to one of %d: each needs at least %d", len(b), len(own), xstateLeast)
	}
	used, enabled := le.Uint64(b[xstateUsed:]), le.Uint64(own[xstateEnabled:])
	if more := used &^ enabled &^ setPKRU; more != 0 {
		return nil, fmt.Errorf("%w (XSAVE component bits %#x)", ErrRegisterSets, more)
	}
	if len(b) == len(own) && used&^enabled == 0 {
		return b, nil
	}
	from, to := placeOfPKRU(len(b), le.Uint64(b[xstateEnabled:])), placeOfPKRU(len(own), enabled)
	if from < xstateLeast || from != len(b) && from+sizePKRU > len(b) || to < xstateLeast || to != len(own) && to+sizePKRU > len(own) {
		return nil, fmt.Errorf("convert an XSAVE area of %d bytes to one of %d: one is too short for its register sets", len(b), len(own))
	}
	if used&setAVX512 != 0 && from != to {
		return nil, fmt.Errorf("%w at the same place (XSAVE component bits %#x)", ErrRegisterSets, used&setAVX512)
	}
	out := make([]byte, len(own))
	copy(out[:to], b[:from])
	if to < len(own) {
		keys, has := own[to:], le.Uint64(own[xstateUsed:])
		if from < len(b) {
			keys, has = b[from:], used
		}
		copy(out[to:], keys[:sizePKRU])
		used = used&^setPKRU | has&setPKRU
	} else {
		used &^= setPKRU
	}
	le.PutUint64(out[xstateUsed:], used)
	return out, nil
}

// FrameXState is the start of an XSAVE area, which FitFrame reads and changes.
type FrameXState [xstateLeast]byte

// XStateSize returns the size of the XSAVE area that the kernel writes into a signal frame, in
// bytes. own is the result of GetXState. A frame contains all of own except the AMX tiles.
func XStateSize(own []byte) int {
	if sets := binary.LittleEndian.Uint64(own[xstateEnabled:]); sets&setTiles != 0 {
		return placeOfPKRU(len(own), sets) + sizePKRU
	}
	return len(own)
}

// FitFrame changes the start of the XSAVE area in a signal frame from another processor, so that
// this kernel restores all registers in it. own is the size of such an area on this machine. From a
// longer area the kernel restores only x87 and SSE. PKRU is dropped, because its offset may differ.
// FitFrame returns the current and the required offset of FP_XSTATE_MAGIC2. Both are 0 if nothing
// has to change. The caller must check the magic word, and write it at the required offset.
func (x *FrameXState) FitFrame(own int) (is, must int) {
	le := binary.LittleEndian
	size, sets := int(le.Uint32(x[xstateSize:])), le.Uint64(x[xstateSets:])
	if le.Uint32(x[xstateMagic:]) != frameMagic1 || size < xstateLeast || size > 1<<16 || size == own {
		return 0, 0
	}
	end := min(placeOfPKRU(size, sets), own)
	if end == size || end < xstateLeast {
		return 0, 0
	}
	le.PutUint32(x[xstateExt:], uint32(end+4))
	le.PutUint64(x[xstateSets:], sets&^(setPKRU|setTiles))
	le.PutUint32(x[xstateSize:], uint32(end))
	le.PutUint64(x[xstateUsed:], le.Uint64(x[xstateUsed:])&^(setPKRU|setTiles))
	return size, end
}

// FrameEnd is FP_XSTATE_MAGIC2, the word after the XSAVE area of a signal frame.
const FrameEnd = frameMagic2
