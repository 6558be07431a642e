package pages

import (
	"crypto/rand"
	"errors"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/highwayhash"

	"mosix/internal/fault"
	"mosix/internal/feature"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// Before Linux 6.7 the kernel does not report written pages. A Source then keeps a checksum of each page that it
// has sent, and each round reads all pages.

// ByChecksum is a fault point. Armed with an error, it makes a node work as on such a kernel.
var ByChecksum = fault.Register("pages-by-checksum")

// NeedsSums reports whether this node finds written pages by checksums.
func NeedsSums() bool {
	return ByChecksum.Hit() != nil || errors.Is(feature.UffdWPAsync.Err(), feature.ErrNotSupported) || errors.Is(feature.PagemapScan.Err(), feature.ErrNotSupported)
}

const (
	// sumBlock is how much memory is read at once. It fits into a processor's cache.
	sumBlock = 256 << 10
	// sumRate is how many bytes a thread reads and hashes in a second.
	sumRate = 2.5e9
	// mostSeeded limits the bytes that Seed hashes during a freeze. The first copy repeats the others.
	mostSeeded = 512 << 20
)

// blockSums has zeros for a page whose content at the target is not known.
type blockSums [sumBlock / mem.PageSize][sumBytes]byte

// sentSums has the checksums of what the target has. It may be nil for note and endRound.
type sentSums struct {
	key  [32]byte
	size uint64 // private memory of the process at the last round

	mu     sync.Mutex
	blocks map[mem.Addr]*blockSums
}

func newSentSums() *sentSums {
	k := &sentSums{blocks: map[mem.Addr]*blockSums{}}
	_, _ = rand.Read(k.key[:]) // never fails
	return k
}

// sum returns the checksum of the first page of b.
func (k *sentSums) sum(b []byte) [sumBytes]byte {
	return highwayhash.Sum128(b[:mem.PageSize], k.key[:])
}

// inBlocks splits rs at the borders of blocks.
func inBlocks(rs []mem.Range) (parts []mem.Range) {
	for _, r := range rs {
		for at := r.Start; at < r.End; at = parts[len(parts)-1].End {
			parts = append(parts, mem.Range{Start: at, End: min(at&^(sumBlock-1)+sumBlock, r.End)})
		}
	}
	return parts
}

// of returns the checksums of the pages r, which lie in one block.
func (b *blockSums) of(r mem.Range) [][sumBytes]byte {
	return b[r.Start%sumBlock/mem.PageSize:][:r.Len()/mem.PageSize]
}

// note must get the very bytes that are sent: a second read could see others. With nil, the content is not known.
func (k *sentSums) note(rs []mem.Range, data []byte) {
	if k == nil {
		return
	}
	var fresh blockSums
	for _, r := range inBlocks(rs) {
		sums, at := fresh.of(r), r.Start&^(sumBlock-1)
		for i := 0; data != nil && i < len(sums); i, data = i+1, data[mem.PageSize:] {
			sums[i] = k.sum(data)
		}
		k.mu.Lock()
		if k.blocks[at] == nil {
			k.blocks[at] = &blockSums{}
		}
		copy(k.blocks[at].of(r), sums)
		k.mu.Unlock()
	}
}

// known returns a copy of the block with the address a.
func (k *sentSums) known(a mem.Addr) (sums blockSums) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if b := k.blocks[a&^(sumBlock-1)]; b != nil {
		sums = *b
	}
	return sums
}

// endRound forgets the pages that the round has found written, and the blocks that the process has freed.
func (k *sentSums) endRound(s *Source) {
	if k == nil {
		return
	}
	k.size = s.ownBytes()
	k.note(s.written, nil)
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.blocks, func(at mem.Addr, _ *blockSums) bool {
		return !overlaps(s.sent, []mem.Range{{Start: at, End: at + sumBlock}})
	})
}

func (s *Source) ownBytes() uint64 {
	st, _ := procfs.Default.Status(s.PID) // zero if the process has ended
	return st.OwnBytes()
}

func hashers() int { return min(runtime.GOMAXPROCS(0), 8) }

// inParallel calls f for the index of each part, with a buffer of its size.
func inParallel(parts []mem.Range, f func(i int, b []byte)) {
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(hashers(), len(parts)) {
		wg.Go(func() {
			b := make([]byte, sumBlock)
			for i := int(next.Add(1)) - 1; i < len(parts); i = int(next.Add(1)) - 1 {
				f(i, b[:parts[i].Len()])
			}
		})
	}
	wg.Wait()
}

// unsent returns the pages of rs that were not sent with their present content.
func (s *Source) unsent(rs []mem.Range) []mem.Range {
	parts := inBlocks(rs)
	found := make([][]mem.Range, len(parts))
	inParallel(parts, func(i int, b []byte) {
		r, block := parts[i], s.sums.known(parts[i].Start)
		if block == (blockSums{}) || !s.readAll(b, parts[i:i+1]) {
			found[i] = parts[i : i+1]
			return
		}
		for n, was := range block.of(r) {
			at := r.Start + mem.Addr(n*mem.PageSize)
			if s.sums.sum(b[at-r.Start:]) != was {
				found[i] = add(found[i], mem.Range{Start: at, End: at + mem.PageSize})
			}
		}
	})
	return mem.Normalize(slices.Concat(found...))
}

// seedSums notes the present content of the pages that the last round has found written.
func (s *Source) seedSums() {
	parts := inBlocks(s.written)
	var read atomic.Uint64
	inParallel(parts, func(i int, b []byte) {
		if read.Add(uint64(len(b))) <= mostSeeded && s.readAll(b, parts[i:i+1]) {
			s.sums.note(parts[i:i+1], b)
		}
	})
}

// sample is Written for checksums. It looks at a few hundred pages.
func (s *Source) sample() uint64 {
	var rs []mem.Range
	stride, at := mem.Addr(s.Size()/mem.PageSize/512|1)*mem.PageSize, mem.Addr(0)
	for _, r := range s.sent {
		for at += r.Start; at < r.End; at += stride {
			page, block := mem.Range{Start: at, End: at + mem.PageSize}, s.sums.known(at)
			if block.of(page)[0] != [sumBytes]byte{} {
				rs = append(rs, page)
			}
		}
		at -= r.End
	}
	return mem.Bytes(s.unsent(rs))*uint64(stride/mem.PageSize) + max(s.ownBytes(), s.sums.size) - s.sums.size
}

// Tracks reports whether a Round sends only the pages that have changed.
func (s *Source) Tracks() bool { return s.Uffd != nil || s.sums != nil }

// SearchTime estimates how long a Round reads memory to find the written pages.
func (s *Source) SearchTime() time.Duration {
	if s.sums == nil {
		return 0
	}
	return time.Duration(float64(s.ownBytes()) / sumRate / float64(hashers()) * float64(time.Second))
}
