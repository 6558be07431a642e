package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/wire"
)

// This file keeps a copy on disk, for a home that is short of memory. The disk serves as swap space: its
// content need not survive a reboot.

// ErrDisk is part of each error of the disk.
var ErrDisk = errors.New("the disk does not take the copy")

const (
	// window is the size of one file. ext4 allows no file that is as large as an address space.
	window = 1 << 40
	// diskStage is the offset of the stage. A page is at its own address.
	diskStage = addresses
	// diskReserve is how many bytes of its file system the disk leaves to others.
	diskReserve = 1 << 30
)

// disk is one sparse file, made of the files of a directory.
type disk struct {
	dir string

	mu    sync.Mutex
	files map[int64]*os.File // by window
	gone  bool
}

// each calls do for the parts of b, with their files and their offsets in them.
func (d *disk) each(b []byte, off int64, do func(f *os.File, b []byte, off int64) (int, error)) (done int, err error) {
	for done < len(b) && err == nil {
		var f *os.File
		at, n := off+int64(done), 0
		if f, err = d.file(at / window); err == nil {
			n, err = do(f, b[done:][:min(int64(len(b)-done), window-at%window)], at%window)
		}
		done += n
	}
	if err != nil {
		return done, fmt.Errorf("%w: %w", ErrDisk, err)
	}
	return done, nil
}

func (d *disk) file(n int64) (f *os.File, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.gone {
		return nil, os.ErrClosed
	}
	if f = d.files[n]; f != nil {
		return f, nil
	}
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return nil, err
	}
	if f, err = os.OpenFile(filepath.Join(d.dir, strconv.FormatInt(n, 16)), os.O_RDWR|os.O_CREATE, 0o600); err == nil {
		d.files[n] = f
	}
	return f, err
}

// ReadAt implements io.ReaderAt.
func (d *disk) ReadAt(b []byte, off int64) (int, error) { return d.each(b, off, (*os.File).ReadAt) }

// WriteAt implements io.WriterAt.
func (d *disk) WriteAt(b []byte, off int64) (int, error) {
	return d.each(b, off, func(f *os.File, b []byte, off int64) (int, error) {
		if err := d.checkRoom(f, int64(len(b))); err != nil {
			return 0, err
		}
		return f.WriteAt(b, off)
	})
}

// checkRoom fails unless the file system of f takes so many bytes.
func (d *disk) checkRoom(f *os.File, bytes int64) error {
	if kern.DiskRoom(f) < diskReserve+uint64(bytes) {
		return fmt.Errorf("%s would have less than 1 GiB free, or is not on a disk", filepath.Dir(d.dir))
	}
	return nil
}

// CheckDisk returns ErrDisk unless the disk takes so many bytes.
func (s *Store) CheckDisk(bytes int64) error {
	f, err := s.disk.file(0)
	if err == nil {
		err = s.disk.checkRoom(f, bytes)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrDisk, err)
	}
	return nil
}

// free frees the bytes from start to end, if the file system can do that.
func (d *disk) free(start, end int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for n, f := range d.files {
		if from, to := max(start-n*window, 0), min(end-n*window, window); from < to {
			_ = kern.Punch(f, from, to-from)
		}
	}
}

// close closes the files. With remove it also deletes them.
func (d *disk) close(remove bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.files {
		f.Close()
	}
	if d.files, d.gone = nil, true; remove {
		return os.RemoveAll(d.dir)
	}
	return nil
}

// ToDisk lets all further pages go to the disk, unless that is full. It returns the pages that the store has in memory.
func (s *Store) ToDisk() ([]mem.Range, error) {
	if err := s.CheckDisk(piece); err != nil {
		return nil, err
	}
	err := s.change(func(x *state) { x.OnDisk = true })
	s.mu.Lock()
	defer s.mu.Unlock()
	s.diskFull = false
	return slices.Clone(s.now.Overlay), err
}

// AvoidDisk lets further copies arrive in memory, until ToDisk.
func (s *Store) AvoidDisk() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.diskFull = true
}

// StagesOnDisk reports whether the next copy arrives on the disk.
func (s *Store) StagesOnDisk() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now.OnDisk && !s.diskFull
}

// Bytes returns how much of the copy the store has in memory, and on disk.
func (s *Store) Bytes() (inMemory, onDisk uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return mem.Bytes(s.now.Overlay), mem.Bytes(s.now.Disk)
}

// OnlyOnDisk returns how many bytes of the copy are on disk, and not in the ascending ranges resident.
func (s *Store) OnlyOnDisk(resident []mem.Range) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return mem.Bytes(mem.Subtract(s.now.Disk, resident))
}

// Spill moves the ascending ranges rs of the copy from the overlay or the shadow to the disk. ToDisk must
// come first.
func (s *Store) Spill(rs []mem.Range) error {
	b := make([]byte, piece)
	for _, r := range pieces(rs) {
		if err := s.spillPiece(r, b); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) spillPiece(r mem.Range, buffer []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := &s.now.memory
	if !s.now.OnDisk { // the copy is given up
		return nil
	}
	moved := mem.Within(m.Overlay, r)
	for _, x := range moved {
		b := buffer[:x.Len()]
		if _, err := s.f.ReadAt(b, s.overlayAt(m.Bank, x.Start)); err != nil {
			return fmt.Errorf("read the store: %w", err)
		}
		if _, err := s.disk.WriteAt(b, int64(x.Start)); err != nil {
			return err
		}
	}
	read, err := s.copyShadow(m.inShadow(r), buffer, s.disk, 0)
	if moved = union(moved, read); err != nil || len(moved) == 0 {
		return err
	}
	if err := s.states.Append(wire.Encode(state{memory: memory{Disk: moved}})); err != nil {
		return err
	}
	m.Disk = union(m.Disk, moved)
	return s.uncoverLocked(moved)
}

// Spare returns the parts of the ascending ranges rs that the shadow need not hold. That stays true until Replace.
func (s *Store) Spare(rs []mem.Range) []mem.Range {
	s.mu.Lock()
	defer s.mu.Unlock()
	var needed []mem.Range
	for _, r := range rs {
		needed = append(needed, s.now.inShadow(r)...)
	}
	return mem.Subtract(rs, needed)
}
