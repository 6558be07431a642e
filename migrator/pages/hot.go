package pages

import (
	"hash/crc32"
	"os"
	"strings"
	"sync"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
)

// A write to a protected page costs a fault, and splits its huge page. That is wasted on memory that the
// process rewrites between all copies. Such memory stays unprotected, and so counts as written.

const blockSize = 2 << 20 // the size of a huge page

// castagnoli is the CRC whose routine has no AVX-512, which would lower the clock of some Xeons for the guest too.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// hugeAlways reports whether this kernel gives huge pages to areas that do not ask for them.
var hugeAlways = sync.OnceValue(func() bool {
	b, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled") // missing without huge pages
	return strings.Contains(string(b), "[always]")
})

// IsHuge reports whether the kernel would give huge pages to area a.
func IsHuge(a image.Area) bool {
	return !a.File && !a.Advice.Has(image.NoHugePage) && (a.Advice.Has(image.HugePage) || hugeAlways())
}

// Spare removes the write protection from the blocks of 2 MiB that the last Round has found wholly
// written. A block that was spared before is spared again only if a sample of it has changed. The process
// must still be stopped. Blocks with scattered writes are spared too, see spareScattered.
// Spare returns the newly spared blocks that should be huge pages.
func (s *Source) Spare() (split []mem.Range) {
	if s.Uffd == nil {
		return nil
	}
	was, page := s.hot, make([]byte, mem.PageSize)
	s.hot = map[mem.Addr]uint32{}
	var blocks []mem.Range
	for _, r := range s.written {
		for at := (r.Start + blockSize - 1) &^ (blockSize - 1); at+blockSize <= r.End; at += blockSize {
			a := image.Find(s.areas, at)
			if _, err := s.mem.ReadAt(page, int64(at)+blockSize/2); err != nil || a == nil || a.File {
				continue
			}
			block, sum := mem.Range{Start: at, End: at + blockSize}, crc32.Checksum(page, castagnoli)
			before, spared := was[at]
			if spared && before == sum {
				continue
			}
			if s.hot[at], blocks = sum, add(blocks, block); !spared && IsHuge(*a) {
				split = add(split, block)
			}
		}
	}
	for _, r := range blocks {
		_ = kern.UffdUnprotect(s.Uffd, r) // protection is only slower
	}
	return append(split, s.spareScattered()...)
}

// SpareNone is called instead of Spare if the next copy may follow soon, and must then be small.
func (s *Source) SpareNone() { s.hot = nil }
