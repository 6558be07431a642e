package patch

import (
	"maps"

	"mosix/internal/mem"
)

// Twins has the pages that a series of patches describes, by address.
type Twins map[mem.Addr]*Page

// AppendPage appends the record that gives the page at an address the content now, unless it has that.
func (t Twins) AppendPage(b []byte, at mem.Addr, now *Page) []byte {
	twin := t[at]
	switch {
	case twin == nil:
		t[at] = new(*now)
		b = appendWhole(b, at, now)
	case *twin != *now:
		b = appendChange(b, at, twin, now)
		*twin = *now
	}
	return b
}

// AppendZap appends the record that empties r.
func (t Twins) AppendZap(b []byte, r mem.Range) []byte {
	t.forget(r)
	b = le.AppendUint64(b, uint64(r.Start)|zap)
	return le.AppendUint64(b, uint64(r.End))
}

func (t Twins) forget(r mem.Range) {
	if r.Len()/mem.PageSize > uint64(len(t)) {
		maps.DeleteFunc(t, func(at mem.Addr, _ *Page) bool { return r.Contains(at) })
		return
	}
	for at := r.Start; at < r.End; at += mem.PageSize {
		delete(t, at)
	}
}

// Reader reads a series. Its result is the older memory without Zaps, and then with Pages.
type Reader struct {
	Zaps  []mem.Range
	Pages Twins

	barred  mem.Range
	scratch *Page // stands for all pages, or is nil
}

// NewReader returns a Reader that refuses pages in the range barred.
func NewReader(barred mem.Range) *Reader { return &Reader{Pages: Twins{}, barred: barred} }

// NewChecker returns a Reader that finds the same errors, but keeps no content.
func NewChecker(barred mem.Range) *Reader {
	return &Reader{Pages: Twins{}, barred: barred, scratch: new(Page)}
}

// Add reads the next patch. An error ends the use of s.
func (s *Reader) Add(b []byte) error { return each(b, s.add) }

func (s *Reader) add(r record) error {
	if r.kind == zap {
		s.Pages.forget(r.Range)
		s.Zaps = append(s.Zaps, r.Range)
		return nil
	}
	page := s.Pages[r.Start]
	switch {
	case page != nil:
		return r.applyTo(page)
	case r.kind != whole || r.Overlaps(s.barred):
		return ErrDamaged
	case s.scratch != nil:
		s.Pages[r.Start] = s.scratch
	default:
		s.Pages[r.Start] = new(Page(r.data))
	}
	return nil
}
