package pages

import (
	"maps"
	"slices"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
)

// A program that writes here and there in a large table would lose all its huge pages. So such blocks stay
// unprotected too. Checksums find their written pages, which keeps the copies small.

const (
	// LargeArea is the size from which huge pages make a program faster, in bytes.
	LargeArea = 64 << 20
	// mostCompared limits the number of these blocks, because each copy reads them while the process is stopped.
	mostCompared = 256 << 20 / blockSize
)

// pageSums has a checksum of each page of a block.
type pageSums [blockSize / mem.PageSize][sumBytes]byte

// scattered is the state of the blocks with scattered writes. The keys are their addresses.
type scattered struct {
	hasher *sentSums              // only its key is used
	open   map[mem.Addr]*pageSums // unprotected blocks, with their content at the last Round
	read   map[mem.Addr]*pageSums // blocks that the last Round has protected and compared
}

func blockAt(at mem.Addr) mem.Range { return mem.Range{Start: at, End: at + blockSize} }

// sumPages returns the checksums of the blocks at these addresses. A page that cannot be read has zeros.
func (s *Source) sumPages(blocks []mem.Addr) map[mem.Addr]*pageSums {
	if s.scattered.hasher == nil {
		s.scattered.hasher = newSentSums()
	}
	sums := map[mem.Addr]*pageSums{}
	var parts []mem.Range
	for _, at := range blocks {
		sums[at] = new(pageSums)
		parts = append(parts, inBlocks([]mem.Range{blockAt(at)})...)
	}
	inParallel(parts, func(i int, b []byte) {
		n, _ := kern.ReadVM(s.PID, b, parts[i]) // n counts the readable bytes
		for off := 0; off+mem.PageSize <= n; off += mem.PageSize {
			page := parts[i].Start + mem.Addr(off)
			sums[page&^(blockSize-1)][page%blockSize/mem.PageSize] = s.scattered.hasher.sum(b[off:])
		}
	})
	return sums
}

// withoutUnchanged removes the pages from written that only count as written because they were unprotected.
// Round has protected them again, so the kernel reports a write that follows the comparison.
func (s *Source) withoutUnchanged(areas []image.Area, written []mem.Range) []mem.Range {
	open := s.scattered.open
	s.scattered.open, s.scattered.read = nil, nil
	if len(open) == 0 {
		return written
	}
	// A read of pages that the process has freed or replaced would map them.
	blocks := slices.DeleteFunc(slices.Sorted(maps.Keys(open)), func(at mem.Addr) bool {
		return !inTable(areas, at) || mem.Bytes(mem.Within(written, blockAt(at))) < blockSize
	})
	s.scattered.read = s.sumPages(blocks)
	var same []mem.Range
	for _, at := range blocks {
		for i, sum := range s.scattered.read[at] {
			page := at + mem.Addr(i*mem.PageSize)
			if sum == open[at][i] && sum != [sumBytes]byte{} {
				same = add(same, mem.Range{Start: page, End: page + mem.PageSize})
			}
		}
	}
	return mem.Subtract(written, same)
}

// inTable reports whether a block lies in a large private area that should have huge pages.
func inTable(areas []image.Area, at mem.Addr) bool {
	a := image.Find(areas, at)
	return a != nil && !a.Shared && IsHuge(*a) && a.Len() >= LargeArea && at+blockSize <= a.End
}

// partlyWritten returns up to mostCompared blocks in tables of which the last Round has found a part written.
// It leaves out blocks with unused pages, which would take more memory as huge pages.
func (s *Source) partlyWritten() (blocks []mem.Addr) {
	var next mem.Addr
	for _, r := range s.written {
		for at := max(r.Start&^(blockSize-1), next); at < r.End && len(blocks) < mostCompared; at = next {
			next = at + blockSize
			whole := r.Start <= at && next <= r.End
			if !whole && inTable(s.areas, at) && mem.Bytes(mem.Within(s.sent, blockAt(at))) == blockSize {
				blocks = append(blocks, at)
			}
		}
	}
	return blocks
}

// spareScattered is Spare for the blocks that are partly written.
func (s *Source) spareScattered() (split []mem.Range) {
	blocks := s.partlyWritten()
	fresh := slices.DeleteFunc(slices.Clone(blocks), func(at mem.Addr) bool { return s.scattered.read[at] != nil })
	sums := s.sumPages(fresh)
	maps.Copy(sums, s.scattered.read)
	s.scattered.open = map[mem.Addr]*pageSums{}
	for _, at := range blocks {
		// After a write since the Round, for example by the agent, the checksums may not be those of the copy.
		since := s.watchedPart(*image.Find(s.areas, at), blockAt(at), false, 0, s.scan)
		if since.err != nil || len(since.written) > 0 || kern.UffdUnprotect(s.Uffd, blockAt(at)) != nil {
			continue
		}
		s.scattered.open[at] = sums[at]
		if s.scattered.read[at] == nil {
			split = add(split, blockAt(at))
		}
	}
	return split
}
