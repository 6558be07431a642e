package kern

import (
	"encoding/binary"
	"os"

	"mosix/internal/mem"
)

// ReadGuards finds the guard pages of r, as ScanGuards does. It is for kernels that have guard
// pages, but do not report them in PAGEMAP_SCAN (Linux 6.13 to 6.15). In pagemap a guard page looks
// like a swapped page. Its swap type is SWP_PTE_MARKER, and its swap offset holds the kind of
// marker. Only root can read swap type and offset.
func ReadGuards(pagemap *os.File, r mem.Range, buf []PageRegion) (out []PageRegion, err error) {
	const (
		swapType, mark = 0x1f, 0x1f  // include/linux/swap.h: SWP_PTE_MARKER
		guard          = 1 << 2 << 5 // include/linux/swapops.h: PTE_MARKER_GUARD, above 5 type bits
	)
	found, err := ScanPages(pagemap, r, 0, buf)
	if err != nil {
		return nil, err
	}
	for _, f := range found {
		if f.Categories&PageSwapped == 0 {
			continue
		}
		entries := make([]byte, f.Len()/mem.PageSize*8)
		if _, err := pagemap.ReadAt(entries, int64(f.Start)/mem.PageSize*8); err != nil {
			return nil, err
		}
		for i := 0; i < len(entries); i += 8 {
			e := binary.LittleEndian.Uint64(entries[i:])
			if e&swapType != mark || e&guard == 0 {
				continue
			}
			at := f.Start + mem.Addr(i/8)*mem.PageSize
			if n := len(out); n > 0 && out[n-1].End == at {
				out[n-1].End += mem.PageSize
			} else {
				out = append(out, PageRegion{mem.Range{Start: at, End: at + mem.PageSize}, PageGuard})
			}
		}
	}
	return out, nil
}
