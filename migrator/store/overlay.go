package store

import (
	"fmt"
	"io"
	"slices"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/wire"
	"mosix/migrator/pages"
)

// piece is how many bytes of the overlay are copied at once.
const piece = 1 << 20

func (s *Store) overlayAt(bank uint32, a mem.Addr) int64 {
	return s.base + int64(bank)*addresses + int64(a)
}

// coverLocked writes the pages r into the overlay.
func (s *Store) coverLocked(r mem.Range, data []byte) error {
	m := &s.now.memory
	if _, err := s.f.WriteAt(data, s.overlayAt(m.Bank, r.Start)); err != nil {
		return fmt.Errorf("write to the store: %w", err)
	}
	m.Overlay = mem.Add(m.Overlay, r)
	return nil
}

// uncoverLocked removes the ascending ranges rs from the overlay.
func (s *Store) uncoverLocked(rs []mem.Range) error {
	m := &s.now.memory
	for _, r := range rs {
		if len(mem.Within(m.Overlay, r)) == 0 {
			continue
		}
		m.Overlay = mem.Remove(m.Overlay, r)
		if err := kern.Punch(s.f, s.overlayAt(m.Bank, r.Start), int64(r.Len())); err != nil {
			return err
		}
	}
	return nil
}

// Save must be called before anything changes the pages rs of the shadow. It puts those that belong
// to the copy into the overlay. With pin, later copies leave these pages of the shadow alone.
func (s *Store) Save(rs []mem.Range, pin bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now.Phase == Ended {
		return nil
	}
	var more state
	m := &s.now.memory
	if rs = mem.Normalize(slices.Clone(rs)); pin {
		more.Pinned = mem.Subtract(rs, m.Pinned)
	}
	for _, r := range pieces(rs) {
		if lacking := m.inShadow(r); len(lacking) > 0 {
			saved, err := s.copyShadow(lacking, make([]byte, r.Len()), s.f, s.overlayAt(m.Bank, 0))
			if err != nil {
				return fmt.Errorf("save pages of the copy: %w", err)
			}
			more.Overlay = union(more.Overlay, saved)
		}
	}
	if len(more.Overlay)+len(more.Pinned) == 0 {
		return nil
	}
	if err := s.states.Append(wire.Encode(more)); err != nil {
		return err
	}
	m.Overlay, m.Pinned = union(m.Overlay, more.Overlay), union(m.Pinned, more.Pinned)
	return nil
}

// copyShadow writes the shadow's pages in rs to w, each at base plus its address, and returns their ranges.
// Each of rs must fit into buffer. The copy has nothing in a page that has no content in the shadow.
func (s *Store) copyShadow(rs []mem.Range, buffer []byte, w io.WriterAt, base int64) (copied []mem.Range, err error) {
	if copied, err = s.copyReadable(rs, buffer, w, base); err != nil {
		return nil, err
	}
	// The shadow runs, and may have mapped a page since its read. So only a second failure is an error.
	missed, err := pages.WithContent(s.pid, mem.Subtract(rs, copied))
	if err != nil {
		return nil, err
	}
	more, err := s.copyReadable(image.Ranges(missed), buffer, w, base)
	if err != nil {
		return nil, err
	}
	return union(copied, more), pages.CheckSkipped(s.pid, mem.Subtract(image.Ranges(missed), more))
}

// copyReadable is like copyShadow, but skips all pages that it cannot read.
func (s *Store) copyReadable(rs []mem.Range, buffer []byte, w io.WriterAt, base int64) (copied []mem.Range, err error) {
	for _, r := range rs {
		for r.Start < r.End {
			n, _ := s.shadow.ReadAt(buffer[:r.Len()], int64(r.Start)) // the caller sees the gap in copied
			if _, err := w.WriteAt(buffer[:n], base+int64(r.Start)); err != nil {
				return nil, err
			}
			copied = mem.Add(copied, mem.Range{Start: r.Start, End: r.Start + mem.Addr(n)})
			r.Start += mem.Addr(n + mem.PageSize)
		}
	}
	return copied, nil
}

// pieces cuts ranges into pieces.
func pieces(rs []mem.Range) (out []mem.Range) {
	for _, r := range rs {
		for at := r.Start; at < r.End; at += piece {
			out = append(out, mem.Range{Start: at, End: min(at+piece, r.End)})
		}
	}
	return out
}

// Zaps returns the ranges that are empty in the copy, whatever the shadow has there.
func (s *Store) Zaps() []mem.Range {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.now.Zaps)
}

// Overlay passes the pages of the copy that are not in the shadow to put. put returns whether it keeps data.
func (s *Store) Overlay(put func(r mem.Range, data []byte) (kept bool)) error {
	s.mu.Lock()
	all := pieces(union(slices.Clone(s.now.Disk), s.now.Overlay))
	s.mu.Unlock()
	var b []byte
	for _, r := range all {
		b = slices.Grow(b[:0], int(r.Len()))[:r.Len()]
		if err := s.read(r, b); err != nil {
			return fmt.Errorf("read the store: %w", err)
		}
		if put(r, b) {
			b = nil
		}
	}
	return nil
}

// read fills b with the pages r, which the store has. Spill may move them at any time.
func (s *Store) read(r mem.Range, b []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range mem.Within(s.now.Overlay, r) {
		if _, err := s.f.ReadAt(b[x.Start-r.Start:x.End-r.Start], s.overlayAt(s.now.Bank, x.Start)); err != nil {
			return err
		}
	}
	for _, x := range mem.Within(s.now.Disk, r) {
		if _, err := s.disk.ReadAt(b[x.Start-r.Start:x.End-r.Start], int64(x.Start)); err != nil {
			return err
		}
	}
	return nil
}

// Replace makes c the complete copy, after a homecoming has written its pages into the shadow. shelf
// has the changes that the shadow still lacks.
func (s *Store) Replace(c Copy, shelf *pages.Shelf) error {
	s.mu.Lock()
	next := memory{Bank: 1 - s.now.Bank, Pinned: slices.Clone(s.now.Pinned)}
	s.mu.Unlock()
	if err := kern.Punch(s.f, s.overlayAt(next.Bank, 0), addresses); err != nil {
		return err
	}
	zaps, held := shelf.Changes()
	for r, data := range held {
		if _, err := s.f.WriteAt(data, s.overlayAt(next.Bank, r.Start)); err != nil {
			return fmt.Errorf("write to the store: %w", err)
		}
		next.Overlay = mem.Add(next.Overlay, r)
	}
	next.Zaps, s.stage.looked = mem.Subtract(zaps, next.Overlay), false
	return s.change(func(x *state) { x.Copy, x.memory = c, next })
}
