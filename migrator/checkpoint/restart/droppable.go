package restart

import (
	"bytes"
	"encoding/binary"
	"slices"

	"mosix/internal/image"
	"mosix/internal/mem"
)

// The kernel may replace any page of MAP_DROPPABLE memory by zeros at any time, and a restart does so. The
// getrandom of the vDSO has its keys there, and then takes new ones. Memory with only MADV_WIPEONFORK keeps its
// content: Linux empties that only in the child of a fork.

// withoutDroppable returns a function like write that leaves out the droppable pages of the areas as.
func withoutDroppable(as []image.Area, write func(mem.Addr, []byte) error) func(mem.Addr, []byte) error {
	// MAP_DROPPABLE implies these flags. Only they remain after a move, and in format 1.
	const implied = image.WipeOnFork | image.DontDump | image.NoReserve
	suspects := slices.DeleteFunc(slices.Clone(as), func(a image.Area) bool { return a.File || !a.Advice.Has(implied) })
	return func(at mem.Addr, b []byte) error {
		if !slices.ContainsFunc(suspects, func(a image.Area) bool { return a.Overlaps(mem.Range{Start: at, End: at + mem.Addr(len(b))}) }) {
			return write(at, b)
		}
		for page := range slices.Chunk(b, mem.PageSize) {
			if a := image.Find(suspects, at); a == nil || !a.Advice.Has(image.Droppable) && !hasOnlyRandomStates(page) {
				if err := write(at, page); err != nil {
					return err
				}
			}
			at += mem.PageSize
		}
		return nil
	}
}

// The layout of struct vgetrandom_state: a batch of bytes, the key, the generation of the kernel's key, the
// position in the batch, and in_use.
const keyAt, generationAt, positionAt, inUseAt, stateSize = 96, 128, 136, 137, 144

// hasOnlyRandomStates reports whether page is an array of struct vgetrandom_state. Libraries may pad each one.
func hasOnlyRandomStates(page []byte) bool {
	for stride := stateSize; stride <= 256; stride += 8 {
		if !slices.ContainsFunc(slices.Collect(slices.Chunk(page, stride)), func(slot []byte) bool { return !allZero(slot) && !isRandomState(slot) }) {
			return true
		}
	}
	return false
}

// isRandomState reports whether b is a used struct vgetrandom_state with its padding. The vDSO erases the bytes
// of the batch that it has returned.
func isRandomState(b []byte) bool {
	if len(b) < stateSize {
		return false
	}
	generation, position, inUse := binary.LittleEndian.Uint64(b[generationAt:]), int(b[positionAt]), b[inUseAt]
	return bytes.Count(b[keyAt:generationAt], []byte{0}) < 8 && generation > 0 && generation < 1<<32 && position <= keyAt &&
		(inUse == 1 || inUse == 0 && allZero(b[:position])) && allZero(b[inUseAt+1:])
}

func allZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }
