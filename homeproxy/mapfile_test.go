package homeproxy

import (
	"reflect"
	"strings"
	"testing"
)

var (
	someMapped = Mapped{Dev: 1, Inode: 2, Size: 3, Changed: [2]uint64{4, 5}, Stable: true}
	someSums   = Sums{Path: "/usr/lib/libm.so", Pieces: [][sumSize]byte{{1}, {15: 2}}}
)

// TestParseMapped: a file without checksums has a shorter blob. Any other short blob is invalid.
func TestParseMapped(t *testing.T) {
	whole, bare := someMapped.Blob(9, someSums).Data, len(someMapped.Blob(9, Sums{}).Data)
	for n := range len(whole) + 1 {
		want, valid := map[int]Sums{bare: {}, len(whole): someSums}[n]
		m, at, sums, ok := ParseMapped([]Blob{{Addr: 9, Data: whole[:n]}})
		if ok != valid || ok && (m != someMapped || at != 9 || !reflect.DeepEqual(sums, want)) {
			t.Errorf("%d of %d bytes: %+v at %v, %+v, %v", n, len(whole), m, at, sums, ok)
		}
	}
	long := Sums{Path: strings.Repeat("x", maxFilePath+1), Pieces: someSums.Pieces}
	if _, _, _, ok := ParseMapped([]Blob{someMapped.Blob(9, long)}); ok {
		t.Error("a path of more than PATH_MAX is taken")
	}
}

func FuzzParseMapped(f *testing.F) {
	f.Add(someMapped.Blob(0, someSums).Data)
	f.Add(someMapped.Blob(0, Sums{}).Data)
	f.Fuzz(func(t *testing.T, data []byte) {
		m, at, sums, ok := ParseMapped([]Blob{{Data: data}})
		if !ok {
			return
		}
		again, _, sumsAgain, ok := ParseMapped([]Blob{m.Blob(at, sums)})
		if !ok || again != m || !reflect.DeepEqual(sumsAgain.Pieces, sums.Pieces) {
			t.Errorf("%+v with %+v becomes %+v with %+v, %v", m, sums, again, sumsAgain, ok)
		}
	})
}
