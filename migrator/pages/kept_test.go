package pages

import (
	"bytes"
	"os"
	"reflect"
	"slices"
	"testing"

	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/wire"
)

func fresh(n int) []byte { return make([]byte, n) }

// Of five pages, the second has changed and the last one has found no room. Only these two must travel.
func TestKept(t *testing.T) {
	b, err := kern.MapAnonymous(5 * mem.PageSize)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = kern.Unmap(b) })
	for i := range b {
		b[i] = byte(i % 251)
	}
	pages := func(from, to mem.Addr) mem.Range {
		at := mem.Addr(reflect.ValueOf(b).Pointer())
		return mem.Range{Start: at + from*mem.PageSize, End: at + to*mem.PageSize}
	}
	s := &Source{PID: os.Getpid(), sent: []mem.Range{pages(0, 5)}}
	k, err := s.Keep(4 * mem.PageSize)
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	x, err := NewIndex(k.Sums)
	if err != nil {
		t.Fatal(err)
	}
	b[2*mem.PageSize-1]++
	frame := func(rs ...mem.Range) []byte { f, _ := s.read(rs, mem.Bytes(rs)); return slices.Clone(f) }
	same, rest, err := x.Split(frame(pages(0, 5)), fresh)
	if err != nil || !bytes.Equal(rest, frame(pages(1, 2), pages(4, 5))) {
		t.Errorf("equal are %v, and %d bytes travel: %v", same, len(rest), err)
	}
	if got, err := k.Frame(same, fresh); err != nil || !bytes.Equal(got, frame(pages(0, 1), pages(2, 4))) {
		t.Errorf("the kept pages %v differ: %v", same, err)
	}
	if _, err := k.Frame([]mem.Range{pages(3, 5)}, fresh); err == nil {
		t.Error("a page that was not kept is given")
	}
}

func FuzzSums(f *testing.F) {
	page := []mem.Range{{Start: mem.PageSize, End: 2 * mem.PageSize}}
	f.Add(wire.Encode(Sums{Ranges: page, Sums: fresh(sumBytes)}))
	f.Add(wire.Encode(Sums{Ranges: page}))
	f.Fuzz(func(t *testing.T, b []byte) {
		var s Sums
		if wire.Decode(b, &s) != nil {
			return
		}
		if x, err := NewIndex(s); err == nil {
			if same, rest, err := x.Split(frameOf(page, [][]byte{zeroPage[:]}, fresh), fresh); err != nil || (same == nil) == (rest == nil) {
				t.Errorf("equal are %v, and %d bytes travel: %v", same, len(rest), err)
			}
		}
	})
}
