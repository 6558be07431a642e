package procfs

import (
	"os"
	"slices"
	"testing"

	"mosix/internal/mem"
)

// TestMapsIn: the kernel's answers about single areas equal the lines of maps.
func TestMapsIn(t *testing.T) {
	all, err := Default.Maps(os.Getpid())
	if all = slices.DeleteFunc(all, func(a Area) bool { return a.Inode == 0 && a.Name != "[vdso]" }); err != nil || len(all) < 2 {
		t.Fatal(all, err)
	}
	wants := map[mem.Range][]Area{{End: mem.PageSize}: nil, {Start: all[0].Start, End: all[1].Start + 1}: all[:2]}
	for _, a := range all {
		wants[mem.Range{Start: a.End - 1, End: a.End}] = []Area{a}
	}
	for r, want := range wants {
		got, err := Default.MapsIn(os.Getpid(), r)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%v: %v, %v; want %v", r, got, err, want)
		}
	}
}
