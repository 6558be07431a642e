package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/wire"
	"mosix/migrator/pages"
)

// stage has the parts of a new copy in the order of their arrival. A part is its kind, its length and
// its bytes.
type stage struct {
	end    int64
	kept   int64 // so many bytes of it may have pages in the memfd
	onDisk bool
	buffer []byte
	own    []mem.Range // the private anonymous memory of the shadow
	looked bool
}

// Kinds of parts, and the length of their head.
const (
	partZap, partPages = 1, 2
	partHead           = 8
)

// zapPart lists ranges to empty.
type zapPart struct{ Ranges []mem.Range }

// The stage keeps pages for the next copy, because new ones cost twice as much as filling them.
const (
	warmStage = 64 << 20 // until Cool
	coldStage = 2 << 20
)

// Discard empties the stage, for a new copy.
func (s *Store) Discard() error {
	end := s.stage.end
	if s.stage.end = 0; !s.stage.onDisk {
		s.stage.kept = max(s.stage.kept, end)
	} else if end > coldStage {
		s.disk.free(diskStage+coldStage, diskStage+end+mem.PageSize)
	}
	return s.keep(warmStage)
}

// Cool frees the memory of an empty stage, if no large copy will follow soon.
func (s *Store) Cool() error {
	if s.stage.end > 0 {
		return nil
	}
	return s.keep(coldStage)
}

// keep frees the pages of the stage behind so many bytes.
func (s *Store) keep(bytes int64) error {
	had := s.stage.kept
	if had <= bytes {
		return nil
	}
	s.stage.kept, s.stage.buffer = bytes, nil
	return kern.Punch(s.f, s.base+stageOff+bytes, had-bytes+mem.PageSize)
}

// file can be read and written at any offset.
type file interface {
	io.ReaderAt
	io.WriterAt
}

// stageFile returns the file that has the stage, and the offset of the stage.
func (s *Store) stageFile() (file, int64) {
	if s.stage.onDisk {
		return s.disk, diskStage
	}
	return s.f, s.base + stageOff
}

// Staged returns the number of bytes on the stage.
func (s *Store) Staged() int64 { return s.stage.end }

// Zap adds ranges that the new copy has emptied.
func (s *Store) Zap(rs []mem.Range) error {
	if err := checkRanges(rs); err != nil || len(rs) == 0 {
		return err
	}
	return s.put(partZap, wire.Encode(zapPart{rs}))
}

// Pages adds a frame of package pages to the new copy.
func (s *Store) Pages(frame []byte) error {
	rs, _, err := pages.Parse(frame)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(rs, s.region.Overlaps) {
		return errors.New("the guest sent memory for the region")
	}
	return errors.Join(s.put(partPages, frame), atStage.Hit())
}

func (s *Store) put(kind uint32, b []byte) error {
	if s.stage.end == 0 {
		s.stage.onDisk = s.StagesOnDisk()
	}
	if s.stage.onDisk {
		if err := s.CheckDisk(s.stage.end + 2*int64(len(b))); err != nil { // Apply needs as much again
			return err
		}
	}
	f, at := s.stageFile()
	at += s.stage.end
	_, err := f.WriteAt(binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, kind), uint32(len(b))), at)
	if err == nil {
		_, err = f.WriteAt(b, at+partHead)
	}
	if err != nil {
		return fmt.Errorf("write to the store: %w", err)
	}
	s.stage.end += partHead + int64(len(b))
	return nil
}

// Commit makes c, with the pages on the stage, the complete copy. Apply must follow before any other
// use of the stage or of the overlay.
func (s *Store) Commit(c Copy) error {
	if err := s.Fold(); err != nil {
		return err
	}
	err := s.change(func(x *state) { x.Copy, x.Staged, x.DiskStage = c, s.stage.end, s.stage.onDisk })
	_ = atCommit.Hit() // tests inject only crashes here
	return err
}

// Apply moves the committed pages from the stage into the shadow, the overlay or the disk. It can be
// repeated after it was interrupted.
func (s *Store) Apply() error {
	s.mu.Lock()
	end := s.now.Staged
	s.stage.onDisk = s.now.DiskStage
	s.mu.Unlock()
	f, base := s.stageFile()
	if err := s.lookAtShadow(); err != nil {
		return err
	}
	for at := int64(0); at < end; {
		var head [partHead]byte
		_, err := f.ReadAt(head[:], base+at)
		n := int(binary.LittleEndian.Uint32(head[4:]))
		if err != nil || n == 0 || n > 2*wire.MaxFrame {
			return errors.Join(errors.New("the stage of the store is damaged"), err)
		}
		s.stage.buffer = slices.Grow(s.stage.buffer[:0], n)[:n]
		if _, err := f.ReadAt(s.stage.buffer, base+at+partHead); err != nil {
			return err
		}
		if err := s.applyPart(binary.LittleEndian.Uint32(head[:]), s.stage.buffer); err != nil {
			return err
		}
		at += partHead + int64(n)
		_ = atApply.Hit() // tests inject only crashes here
	}
	s.stage.end = end
	if err := s.change(func(x *state) { x.Staged = 0 }); err != nil {
		return err
	}
	return s.Discard()
}

// lookAtShadow finds stage.own.
func (s *Store) lookAtShadow() error {
	if !s.stage.looked { // only Fill unmaps this memory, and Replace comes before it
		as, _, err := procfs.Default.Areas(s.pid, "maps", s.region)
		if err != nil {
			return err
		}
		s.stage.own = mem.Normalize(image.Ranges(slices.DeleteFunc(as, func(a image.Area) bool { return a.File || a.Shared })))
		s.stage.looked = true
	}
	return nil
}

func (s *Store) applyPart(kind uint32, b []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := &s.now.memory
	if kind == partZap {
		var z zapPart
		if err := errors.Join(wire.Decode(b, &z), checkRanges(z.Ranges)); err != nil {
			return err
		}
		return s.zapLocked(z.Ranges)
	}
	rs, data, err := pages.Parse(b)
	if err != nil {
		return err
	}
	for _, r := range rs {
		if err := s.placeLocked(r, data[:r.Len()]); err != nil {
			return err
		}
		if data = data[r.Len():]; len(mem.Within(m.Zaps, r)) > 0 {
			m.Zaps = mem.Remove(m.Zaps, r)
		}
	}
	return nil
}

// zapLocked empties the ranges rs.
func (s *Store) zapLocked(rs []mem.Range) error {
	m := &s.now.memory
	rs = mem.Normalize(rs)
	m.Zaps = mem.Normalize(append(m.Zaps, rs...))
	for _, r := range rs {
		if len(mem.Within(m.Disk, r)) > 0 {
			m.Disk = mem.Remove(m.Disk, r)
			s.disk.free(int64(r.Start), int64(r.End))
		}
	}
	return s.uncoverLocked(rs)
}

// placeLocked writes the new content of the pages r. What the disk does not take goes to the overlay.
func (s *Store) placeLocked(r mem.Range, data []byte) error {
	m := &s.now.memory
	if s.now.OnDisk {
		if _, err := s.disk.WriteAt(data, int64(r.Start)); err != nil { // the last copy is already overwritten in part
			m.Disk = mem.Remove(m.Disk, r)
			return s.coverLocked(r, data)
		}
		m.Disk = mem.Add(m.Disk, r)
		return s.uncoverLocked([]mem.Range{r})
	}
	var direct []mem.Range
	for _, x := range mem.Subtract(mem.Within(s.stage.own, r), m.Pinned) {
		if _, err := s.shadow.WriteAt(data[x.Start-r.Start:x.End-r.Start], int64(x.Start)); err == nil {
			direct = append(direct, x)
		}
	}
	for _, x := range mem.Subtract([]mem.Range{r}, direct) {
		if err := s.coverLocked(x, data[x.Start-r.Start:x.End-r.Start]); err != nil {
			return err
		}
	}
	return s.uncoverLocked(direct)
}
