package pages

import (
	"bytes"
	"slices"

	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/pack"
	"mosix/internal/tenth"
)

// chunkBytes is the maximum number of bytes of memory in one frame.
const chunkBytes = 256 / tenth.Divisor * mem.PageSize

// maxRuns is the maximum number of ranges that are read for one frame. Removing pages of zeros may
// split them into more ranges.
const maxRuns = 1000

// Send reads the ranges rs and passes them to emit in frames of at most about chunkBytes. Without
// Source.Space, emit must not keep the frame after it returns. Send returns the number of bytes of
// memory in the frames. It skips pages of zeros where the target has zeros. It also skips unreadable
// pages: the next Round has them again, and CheckSent must follow the last one.
func (s *Source) Send(rs []mem.Range, emit func(frame []byte) error) (uint64, error) {
	var total uint64
	var cur []mem.Range
	var size uint64
	flush := func() error {
		if len(cur) == 0 {
			return nil
		}
		frame, n := s.read(cur, size)
		total += n
		cur, size = cur[:0], 0
		if n == 0 {
			return nil
		}
		return emit(frame)
	}
	for _, r := range rs {
		for r.Start < r.End {
			n := min(r.Len(), chunkBytes-size)
			cur = append(cur, mem.Range{Start: r.Start, End: r.Start + mem.Addr(n)})
			size += n
			r.Start += mem.Addr(n)
			if size >= chunkBytes || len(cur) >= maxRuns {
				if err := flush(); err != nil {
					return total, err
				}
			}
		}
	}
	return total, flush()
}

// read builds one frame: the number of ranges, the ranges, and then their bytes. size is the total
// length of the ranges rs.
func (s *Source) read(rs []mem.Range, size uint64) ([]byte, uint64) {
	head := headBytes(len(rs))
	room := headBytes(len(rs)+int(size/mem.PageSize)) + int(size) // a page of zeros adds one range at most
	var b []byte
	if s.Space != nil {
		b = s.Space(room)
	} else {
		s.buf = slices.Grow(s.buf[:0], room)
		b = s.buf[:room]
	}
	data := b[head:][:size]
	if !s.readAll(data, rs) {
		rs, data = s.readEach(rs, data)
	}
	s.sums.note(rs, data)
	if rs, data = s.withoutZeros(rs, data); headBytes(len(rs)) != head {
		head = headBytes(len(rs))
		copy(b[head:], data)
	}
	appendHead(b[:0], rs)
	return b[:head+len(data)], uint64(len(data))
}

func appendHead(b []byte, rs []mem.Range) []byte {
	w := pack.Writer{B: b}
	w.U32(uint32(len(rs)))
	for _, r := range rs {
		w.U64(uint64(r.Start))
		w.U64(uint64(r.End))
	}
	return w.B
}

// headBytes is the length of the header of a frame with n ranges.
func headBytes(n int) int { return 4 + 16*n }

// readAll reads the ranges rs into b, and reports whether it got every byte.
func (s *Source) readAll(b []byte, rs []mem.Range) bool {
	if !s.Bound && !overlaps(s.common, rs) {
		n, err := kern.ReadVM(s.PID, b, rs...)
		return err == nil && n == len(b)
	}
	// Use /proc/PID/mem here: process_vm_readv pins pages, and the kernel unshares each
	// copy-on-write page that is pinned.
	for _, r := range rs {
		if _, err := s.mem.ReadAt(b[:r.Len()], int64(r.Start)); err != nil {
			return false
		}
		b = b[r.Len():]
	}
	return true
}

// readEach reads the pages of rs one by one into b, and returns the pages that it could read. It is
// the fallback when the process itself may not read some page: /proc/PID/mem ignores protections.
func (s *Source) readEach(rs []mem.Range, b []byte) (ok []mem.Range, data []byte) {
	n := 0
	for _, r := range rs {
		for a := r.Start; a < r.End; a += mem.PageSize {
			if k, err := s.mem.ReadAt(b[n:n+mem.PageSize], int64(a)); err == nil && k == mem.PageSize {
				ok = add(ok, mem.Range{Start: a, End: a + mem.PageSize})
				n += mem.PageSize
			} else {
				s.unread = add(s.unread, mem.Range{Start: a, End: a + mem.PageSize})
			}
		}
	}
	return ok, b[:n]
}

var zeroPage [mem.PageSize]byte

// withoutZeros removes pages of zeros from rs and data, if the target already has zeros at their
// addresses. It compacts data in place.
func (s *Source) withoutZeros(rs []mem.Range, data []byte) ([]mem.Range, []byte) {
	var out []mem.Range // nil as long as nothing was removed
	from, to := 0, 0
	for i, r := range rs {
		blank := !overlaps(s.full, rs[i:i+1])
		for a := r.Start; a < r.End; a += mem.PageSize {
			page := data[from : from+mem.PageSize]
			from += mem.PageSize
			if blank && bytes.Equal(page, zeroPage[:]) {
				if out == nil {
					out = append(make([]mem.Range, 0, len(rs)+1), rs[:i]...)
					if a > r.Start {
						out = append(out, mem.Range{Start: r.Start, End: a})
					}
				}
				continue
			}
			if out != nil {
				copy(data[to:], page)
				out = add(out, mem.Range{Start: a, End: a + mem.PageSize})
			}
			to += mem.PageSize
		}
	}
	if out == nil {
		return rs, data
	}
	return out, data[:to]
}
