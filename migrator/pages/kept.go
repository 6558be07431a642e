package pages

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"
	"sort"

	"mosix/internal/kern"
	"mosix/internal/mem"
)

// A host can keep the pages of a guest that has gone home. When the process returns, pages with equal
// checksums stay off the link. So it does not matter what has written to them in between.

// MostKept is the size of the largest Kept, in bytes. Its Sums fit into one frame.
const MostKept = 1 << 30

const (
	sumBytes   = 16
	mostRanges = 1 << 16
)

// Sums describes pages. It is a body of package wire.
type Sums struct {
	Key    [16]byte    // for GMAC, which is several times as fast as SHA-256; no process knows it
	Ranges []mem.Range // ascending
	Sums   []byte      // of each page
}

// Index finds the pages of Sums.
type Index struct {
	Sums
	first []int // number of the first page of each range, and the number of all pages
	mac   cipher.AEAD
}

// NewIndex checks s, which comes from another node.
func NewIndex(s Sums) (*Index, error) {
	x, err := newIndex(s)
	if err == nil && len(s.Sums) != x.first[len(s.Ranges)]*sumBytes {
		err = errors.New("the kept pages and their checksums differ in number")
	}
	return x, err
}

func newIndex(s Sums) (*Index, error) {
	x, end := &Index{Sums: s, first: []int{0}}, mem.Addr(0)
	for i, r := range s.Ranges {
		if r.Start < end || r.End <= r.Start || r.Len() > MostKept || (r.Start|r.End)%mem.PageSize != 0 {
			return nil, fmt.Errorf("invalid range %v of kept pages", r)
		}
		x.first, end = append(x.first, x.first[i]+int(r.Len()/mem.PageSize)), r.End
	}
	block, err := aes.NewCipher(s.Key[:])
	if err == nil {
		x.mac, err = cipher.NewGCM(block)
	}
	return x, err
}

func (x *Index) appendSum(b, page []byte) []byte {
	return x.mac.Seal(b, zeroPage[:x.mac.NonceSize()], nil, page)
}

// find returns the number of the page at a.
func (x *Index) find(a mem.Addr) (n int, ok bool) {
	i := sort.Search(len(x.Ranges), func(i int) bool { return x.Ranges[i].End > a })
	if i == len(x.Ranges) || x.Ranges[i].Start > a {
		return 0, false
	}
	return x.first[i] + int((a-x.Ranges[i].Start)/mem.PageSize), true
}

// Split returns the pages of a frame that equal kept ones, and a frame with the others. That is nil if there
// are none. space is like Source.Space.
func (x *Index) Split(frame []byte, space func(n int) []byte) (same []mem.Range, rest []byte, err error) {
	rs, data, err := Parse(frame)
	var other []mem.Range
	var content [][]byte
	sum := make([]byte, 0, sumBytes)
	for _, r := range rs {
		for a := r.Start; a < r.End; a, data = a+mem.PageSize, data[mem.PageSize:] {
			at, page := mem.Range{Start: a, End: a + mem.PageSize}, data[:mem.PageSize]
			if n, ok := x.find(a); ok && bytes.Equal(x.appendSum(sum, page), x.Sums.Sums[n*sumBytes:][:sumBytes]) {
				same = add(same, at)
			} else {
				other, content = add(other, at), append(content, page)
			}
		}
	}
	if len(other) > 0 {
		rest = frameOf(other, content, space)
	}
	return same, rest, err
}

func frameOf(rs []mem.Range, content [][]byte, space func(n int) []byte) []byte {
	b := appendHead(space(headBytes(len(rs)) + len(content)*mem.PageSize)[:0], rs)
	for _, page := range content {
		b = append(b, page...)
	}
	return b
}

// Kept has pages outside of the heap.
type Kept struct {
	*Index
	data []byte
}

// Keep reads up to most bytes of the pages that the last Round has found. A page that cannot be read is kept
// as zeros.
func (s *Source) Keep(most uint64) (*Kept, error) {
	return Keep(s.sent, most, func(b []byte, r mem.Range) { s.readAll(b, []mem.Range{r}) })
}

// Keep keeps up to most bytes of the pages rs, which ascend. read fills b with the pages r.
func Keep(rs []mem.Range, most uint64, read func(b []byte, r mem.Range)) (k *Kept, err error) {
	var sums Sums
	_, _ = rand.Read(sums.Key[:]) // never fails
	most = min(most, MostKept) &^ (mem.PageSize - 1)
	for _, r := range rs[:min(len(rs), mostRanges)] {
		if r.End = min(r.End, r.Start+mem.Addr(most)); r.Len() > 0 {
			sums.Ranges, most = append(sums.Ranges, r), most-r.Len()
		}
	}
	k = &Kept{}
	if k.Index, err = newIndex(sums); err == nil {
		k.data, err = kern.MapAnonymous(int(mem.Bytes(sums.Ranges)))
	}
	if err != nil {
		return nil, err
	}
	b := k.data
	k.Sums.Sums = make([]byte, 0, len(b)/mem.PageSize*sumBytes)
	for _, r := range sums.Ranges {
		for at := r.Start; at < r.End; at += chunkBytes { // a chunk is hashed while it is in the cache
			chunk := mem.Range{Start: at, End: min(at+chunkBytes, r.End)}
			read(b[:chunk.Len()], chunk)
			for range chunk.Len() / mem.PageSize {
				k.Sums.Sums, b = k.appendSum(k.Sums.Sums, b[:mem.PageSize]), b[mem.PageSize:]
			}
		}
	}
	return k, nil
}

// Frame returns a frame with the pages rs, which Split has found in one frame.
func (k *Kept) Frame(rs []mem.Range, space func(n int) []byte) ([]byte, error) {
	var content [][]byte
	for _, r := range rs {
		for a := r.Start; a < r.End; a += mem.PageSize {
			n, ok := k.find(a)
			if !ok || len(content) >= chunkBytes/mem.PageSize {
				return nil, fmt.Errorf("the pages %v were not kept, or are too many for a frame", r)
			}
			content = append(content, k.data[n*mem.PageSize:][:mem.PageSize])
		}
	}
	return frameOf(rs, content, space), nil
}

// Close frees the pages.
func (k *Kept) Close() {
	_ = kern.Unmap(k.data) // it is a mapping
}
