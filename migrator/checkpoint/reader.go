package checkpoint

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"mosix/internal/mem"
	"mosix/internal/squeeze"
)

// Reader reads one version.
type Reader struct {
	*Manifest
	Version int
	files   map[uint32]*os.File
}

// Read opens a version; 0 is the latest. It fails if a file is missing or too short.
func (d *Dir) Read(version int) (*Reader, error) {
	versions, err := d.Versions()
	switch {
	case err != nil:
		return nil, err
	case len(versions) == 0:
		return nil, fmt.Errorf("%w in %s", ErrNone, d.Path)
	case version == 0:
		version = slices.Max(versions)
	case !slices.Contains(versions, version):
		return nil, fmt.Errorf("%w with version %d in %s; mosixctl checkpoints lists the versions", ErrNone, version, d.Path)
	}
	r := &Reader{Version: version, files: map[uint32]*os.File{}}
	if r.Manifest, err = d.Manifest(version); err == nil {
		err = r.open(d)
	}
	if err != nil {
		r.Close()
		return nil, fmt.Errorf("cannot use checkpoint %d in %s: %w", version, d.Path, err)
	}
	return r, nil
}

func (r *Reader) open(d *Dir) (err error) {
	sizes := map[uint32]int64{}
	for _, b := range r.Blocks {
		name := nameOf(int(b.File), pagesSuffix)
		if r.files[b.File] == nil {
			if r.files[b.File], sizes[b.File], err = d.openFile(name); errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("its file %s is missing", name)
			} else if err != nil {
				return err
			}
		}
		if b.Offset+uint64(b.Length) > uint64(sizes[b.File]) {
			return fmt.Errorf("its file %s is cut short", name)
		}
	}
	return nil
}

// Close closes the files.
func (r *Reader) Close() {
	for _, f := range r.files {
		f.Close()
	}
}

// Target takes the content of some runs. Put must not keep b.
type Target struct {
	Runs Runs
	Put  func(at mem.Addr, b []byte) error
}

// Load gives each target its content, in any order and from several goroutines. It reads each block once.
func (r *Reader) Load(targets ...Target) error {
	type use struct {
		Run
		to *Target
	}
	uses := make([][]use, len(r.Blocks))
	for i := range targets {
		for _, run := range targets[i].Runs {
			uses[run.Block] = append(uses[run.Block], use{run, &targets[i]})
		}
	}
	return r.eachBlock(func(n int) bool { return len(uses[n]) > 0 }, func(n int, pages []byte, err error) error {
		for _, u := range uses[n] {
			if err != nil {
				break
			}
			err = u.to.Put(u.At, pages[int(u.First)*mem.PageSize:][:u.Range().Len()])
		}
		return err
	})
}

// eachBlock calls do with the pages of each wanted block, or with the reason why they cannot be read.
// It calls do from several goroutines, until that returns an error.
func (r *Reader) eachBlock(wanted func(n int) bool, do func(n int, pages []byte, err error) error) error {
	var next atomic.Int64
	var wg sync.WaitGroup
	errs := make([]error, min(runtime.GOMAXPROCS(0), 8))
	for i := range errs {
		wg.Go(func() {
			packed, room := make([]byte, 2*blockPages*mem.PageSize), make([]byte, squeeze.Most)
			for n := int(next.Add(1) - 1); n < len(r.Blocks); n = int(next.Add(1) - 1) {
				if !wanted(n) {
					continue
				}
				pages, err := r.block(r.Blocks[n], packed, room)
				if errs[i] = do(n, pages, err); errs[i] != nil {
					next.Store(int64(len(r.Blocks)))
				}
			}
		})
	}
	wg.Wait()
	return cmp.Or(errs...)
}

func (r *Reader) block(b Block, packed, room []byte) (pages []byte, err error) {
	packed = packed[:b.Length]
	if _, err = r.files[b.File].ReadAt(packed, int64(b.Offset)); err != nil {
		return nil, err
	}
	pages, err = squeeze.Unpack(packed, func(n int) []byte { return room[:n] })
	if err != nil || len(pages) != int(b.Pages)*mem.PageSize || squeeze.Sum(packed) != b.Sum {
		return nil, fmt.Errorf("its file %s is damaged after byte %d", nameOf(int(b.File), pagesSuffix), b.Offset)
	}
	return pages, nil
}
