package patch

import "mosix/internal/mem"

// Between returns the length of now, and the patch that turns the bytes old into now.
func Between(old, now []byte) []byte {
	b := le.AppendUint32(nil, uint32(len(now)))
	var lastOld, lastNow Page
	for at := 0; at < len(now); at += mem.PageSize {
		page := pageOf(now[at:], &lastNow)
		if at >= len(old) {
			b = appendWhole(b, mem.Addr(at), page)
			continue
		}
		twin := pageOf(old[at:], &lastOld)
		if *twin != *page {
			b = appendChange(b, mem.Addr(at), twin, page)
		}
	}
	return b
}

// pageOf returns the first page of b. If b is shorter, it copies b into empty.
func pageOf(b []byte, empty *Page) *Page {
	if len(b) >= mem.PageSize {
		return (*Page)(b)
	}
	copy(empty[:], b)
	return empty
}

// Onto returns the bytes that a result of Between makes of old. It does not change old.
func Onto(old, b []byte) ([]byte, error) {
	if len(b) < 4 {
		return nil, ErrDamaged
	}
	size := mem.Addr(le.Uint32(b))
	if size > mem.Addr(len(old)+len(b)).PageUp() {
		return nil, ErrDamaged
	}
	now := make([]byte, size.PageUp())
	copy(now, old)
	err := each(b[4:], func(r record) error {
		if r.kind == zap || r.Start >= size {
			return ErrDamaged
		}
		return r.applyTo((*Page)(now[r.Start:]))
	})
	return now[:size], err
}
