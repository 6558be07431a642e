package checkpoint

import (
	"cmp"
	"hash/maphash"
	"os"
	"sync"

	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/squeeze"
)

// place is the index of a block and of a page in it, plus 1. The place 0 is none.
type place uint64

func placeOf(block, page int) place { return place(block*blockPages + page + 1) }
func (p place) block() int          { return int(p-1) / blockPages }
func (p place) page() int           { return int(p-1) % blockPages }

// pageSum identifies the content of a page. Its seeds are random, so no program can make two pages collide.
type pageSum [2]uint64

var seeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func sumOf(page []byte) pageSum {
	return pageSum{maphash.Bytes(seeds[0], page), maphash.Bytes(seeds[1], page)}
}

// store writes the file of pages of a new version. It writes no page that it or an earlier version has.
type store struct {
	known   map[pageSum]place
	filling []byte // the next block
	count   int    // blocks before that

	full, empty chan []byte
	failed      chan struct{} // closed after err is set
	done        chan struct{}

	// Until done is closed, only the goroutine that compresses and writes uses these fields.
	file    *os.File
	version int
	blocks  Blocks
	written int64
	err     error
}

// newStore returns a store that writes to file, and reuses the pages of earlier, which may be nil.
func newStore(file *os.File, version int, earlier *Reader) *store {
	const buffers = 4
	s := &store{file: file, version: version, known: map[pageSum]place{},
		full: make(chan []byte, buffers), empty: make(chan []byte, buffers), failed: make(chan struct{}), done: make(chan struct{})}
	if earlier != nil {
		s.learn(earlier)
	}
	for range buffers {
		s.empty <- make([]byte, 0, blockPages*mem.PageSize)
	}
	s.filling = <-s.empty
	go s.write()
	return s
}

// learn reads the pages of r, so that a new version never depends on a damaged block. It leaves out the
// files of which r uses less than half. That bounds the size of the directory.
func (s *store) learn(r *Reader) {
	used := make([]uint32, len(r.Blocks))
	for _, runs := range r.allRuns() {
		for _, run := range *runs {
			used[run.Block] += uint32(run.Pages)
		}
	}
	live, sizes := map[uint32]int64{}, map[uint32]int64{}
	for n, b := range r.Blocks {
		live[b.File] += int64(b.Length) * int64(min(used[n], b.Pages)) / int64(b.Pages)
	}
	for n, f := range r.files {
		if st, err := f.Stat(); err == nil {
			sizes[n] = st.Size()
		}
	}
	var mu sync.Mutex // guards s.known
	s.blocks, s.count = append(s.blocks, r.Blocks...), len(r.Blocks)
	_ = r.eachBlock(func(n int) bool { return 2*live[r.Blocks[n].File] >= sizes[r.Blocks[n].File] }, func(n int, pages []byte, _ error) error {
		var sums []pageSum
		for ; len(pages) > 0; pages = pages[mem.PageSize:] {
			sums = append(sums, sumOf(pages[:mem.PageSize]))
		}
		mu.Lock()
		defer mu.Unlock()
		for i, sum := range sums {
			s.known[sum] = placeOf(n, i)
		}
		return nil
	})
}

// put returns the place of a page with this content.
func (s *store) put(page []byte) place {
	sum := sumOf(page)
	p := s.known[sum]
	if p == 0 {
		p = placeOf(s.count, len(s.filling)/mem.PageSize)
		s.known[sum] = p
		if s.filling = append(s.filling, page...); len(s.filling) == cap(s.filling) {
			s.full <- s.filling
			s.filling, s.count = <-s.empty, s.count+1
		}
	}
	return p
}

// failure returns the error of an earlier write, or nil.
func (s *store) failure() error {
	select {
	case <-s.failed:
		return s.err
	default:
		return nil
	}
}

func (s *store) write() {
	defer close(s.done)
	packed := make([]byte, 0, 2*blockPages*mem.PageSize)
	for pages := range s.full {
		if s.err == nil {
			packed = squeeze.Pack(packed[:0], squeeze.S2, pages)
			s.blocks = append(s.blocks, Block{File: uint32(s.version), Offset: uint64(s.written), Length: uint32(len(packed)),
				Pages: uint32(len(pages) / mem.PageSize), Sum: squeeze.Sum(packed)})
			if _, s.err = s.file.Write(packed); s.err != nil {
				close(s.failed)
			}
			kern.BeginWriteback(s.file, s.written, int64(len(packed)))
			s.written += int64(len(packed))
		}
		s.empty <- pages[:0]
	}
}

// close writes the rest. If keep is true, it waits until the file is on the disk.
func (s *store) close(keep bool) (err error) {
	if keep && len(s.filling) > 0 {
		s.full <- s.filling
	}
	close(s.full)
	if <-s.done; keep && s.err == nil {
		err = s.file.Sync()
	}
	return cmp.Or(s.err, err, s.file.Close())
}

// allRuns returns the lists of pages of all processes, objects and copies.
func (j *Job) allRuns() (all []*Runs) {
	for i := range j.Processes {
		all = append(all, &j.Processes[i].Memory)
	}
	for i := range j.Objects {
		all = append(all, &j.Objects[i].Pages)
	}
	for i := range j.Copies {
		all = append(all, &j.Copies[i].Pages)
	}
	return all
}
