package kern

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// The XSAVE area of a thread, in the standard form (Intel's Software Developer's Manual, volume 1,
// 13.4). The processor defines the place of each register set. PKRU, the rights of protection keys,
// is the last set before the tiles of AMX. It lies at byte 2432 on AMD's processors and at 2688 on
// Intel's. Processors without protection keys do not have it.

const (
	xstateMagic   = 464 // FP_XSTATE_MAGIC1, in signal frames only
	xstateExt     = 468 // size with FP_XSTATE_MAGIC2 at the end, in signal frames only
	xstateEnabled = 464 // in ptrace's area: the sets that the kernel saves
	xstateSets    = 472 // in signal frames: the same
	xstateSize    = 480 // in signal frames: bytes of the area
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

// placeOfPKRU returns where PKRU is in an area of size bytes for the given sets, or size if the area has none.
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
// one. Sets other than PKRU must be at the same place in both, or unused. If this processor has no
// PKRU, that of b is dropped. If b has none, the thread keeps its own.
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

// FrameXState is the part of an XSAVE area that FitFrame looks at.
type FrameXState [xstateLeast]byte

// XStateSize returns the size of the XSAVE area that the kernel writes into a signal frame, in
// bytes. own is the result of GetXState. The frame has all of it but the tiles of AMX.
func XStateSize(own []byte) int {
	if sets := binary.LittleEndian.Uint64(own[xstateEnabled:]); sets&setTiles != 0 {
		return placeOfPKRU(len(own), sets) + sizePKRU
	}
	return len(own)
}

// FitFrame changes the start of the XSAVE area in a signal frame from another processor, so that
// this kernel restores all registers in it. own is the size of such an area here. From a longer one
// the kernel restores only x87 and SSE. PKRU is dropped, because it may be at another place.
// FitFrame returns the offset at which FP_XSTATE_MAGIC2 is, and the one at which it must be. Both
// are 0 if nothing has to change. The caller must check that word, and write it to its new place.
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
