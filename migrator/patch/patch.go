// Package patch describes changes of memory by the bytes that differ. Its one invariant: a series of patches
// has each page whole before it changes a part of it. So a series does not depend on older memory, and can be
// applied again from its start.
//
// A patch is a list of records. Each begins with the address of a page plus its kind:
//
//	whole   the page follows
//	change  the length of a list of words follows, in 16 bits, and that list
//	zap     the end of a range follows, which is now empty
//
// An entry in a list of words has the number of words to skip as a varint, a mask of bytes, and these bytes.
package patch

import (
	"encoding/binary"
	"errors"
	"math/bits"

	"mosix/internal/mem"
)

// Page is the content of a page.
type Page = [mem.PageSize]byte

// Kinds of records. The numbers are part of the protocol and of the store.
const (
	whole  = 0
	change = 1
	zap    = 2
)

const (
	wordSize  = 8
	lineSize  = 128 // so many bytes are compared at once
	addresses = 1 << 47
	// mostChange is the length of a list of words above which the page is sent whole. That compresses better.
	mostChange = mem.PageSize / 2
)

var le = binary.LittleEndian

// ErrDamaged says that a patch cannot be read, or does not fit its series.
var ErrDamaged = errors.New("a patch is damaged")

func appendWhole(b []byte, at mem.Addr, page *Page) []byte {
	b = le.AppendUint64(b, uint64(at)|whole)
	return append(b, page[:]...)
}

// appendChange appends the record that turns old into now.
func appendChange(b []byte, at mem.Addr, old, now *Page) []byte {
	start := len(b)
	b = le.AppendUint64(b, uint64(at)|change)
	b = le.AppendUint16(b, 0)
	list, next := len(b), 0
	for line := 0; line < mem.PageSize; line += lineSize {
		if string(old[line:line+lineSize]) == string(now[line:line+lineSize]) {
			continue
		}
		for i := line; i < line+lineSize; i += wordSize {
			if le.Uint64(old[i:]) != le.Uint64(now[i:]) {
				b = binary.AppendUvarint(b, uint64(i-next)/wordSize)
				b = appendWord(b, old[i:], now[i:])
				next = i + wordSize
			}
		}
		if len(b)-list > mostChange {
			return appendWhole(b[:start], at, now)
		}
	}
	le.PutUint16(b[list-2:], uint16(len(b)-list))
	return b
}

func appendWord(b, old, now []byte) []byte {
	mask := len(b)
	b = append(b, 0)
	for i, v := range now[:wordSize] {
		if v != old[i] {
			b = append(b, v)
			b[mask] |= 1 << i
		}
	}
	return b
}

// record is a decoded record.
type record struct {
	mem.Range
	kind uint64
	data []byte
}

// each passes the records of the patch b to f.
func each(b []byte, f func(record) error) error {
	for len(b) > 0 {
		r, rest, ok := cutRecord(b)
		if !ok {
			return ErrDamaged
		}
		if err := f(r); err != nil {
			return err
		}
		b = rest
	}
	return nil
}

func cutRecord(b []byte) (r record, rest []byte, ok bool) {
	if len(b) < wordSize+2 {
		return r, nil, false
	}
	r.kind = le.Uint64(b) % mem.PageSize
	r.Start = mem.Addr(le.Uint64(b)).Page()
	r.End = r.Start + mem.PageSize
	b = b[wordSize:]
	var size int
	switch {
	case r.kind == whole:
		size = mem.PageSize
	case r.kind == change:
		size = int(le.Uint16(b))
		b = b[2:]
	case r.kind == zap && len(b) >= wordSize:
		size = wordSize
		r.End = mem.Addr(le.Uint64(b))
	default:
		return r, nil, false
	}
	if len(b) < size || r.End <= r.Start || r.End > addresses || r.End != r.End.Page() {
		return r, nil, false
	}
	r.data = b[:size]
	return r, b[size:], true
}

// applyTo applies a record of the kind whole or change.
func (r record) applyTo(page *Page) error {
	if r.kind == whole {
		copy(page[:], r.data)
		return nil
	}
	rest := page[:]
	for list := r.data; len(list) > 0; rest = rest[wordSize:] {
		skip, n := binary.Uvarint(list)
		if n <= 0 || n == len(list) || skip >= uint64(len(rest)/wordSize) {
			return ErrDamaged
		}
		mask := list[n]
		list = list[n+1:]
		if len(list) < bits.OnesCount8(mask) {
			return ErrDamaged
		}
		rest = rest[skip*wordSize:]
		for ; mask != 0; mask &= mask - 1 {
			rest[bits.TrailingZeros8(mask)] = list[0]
			list = list[1:]
		}
	}
	return nil
}
