package procfs

import (
	"os"
	"slices"
	"syscall"
	"testing"

	"mosix/internal/mem"
)

func TestSharedMaps(t *testing.T) {
	for _, prot := range []int{syscall.PROT_NONE, syscall.PROT_READ | syscall.PROT_WRITE} {
		b, err := syscall.Mmap(-1, 0, mem.PageSize, prot, syscall.MAP_SHARED|syscall.MAP_ANON)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = syscall.Munmap(b) }) // the test has its result
	}
	all, _ := Default.Maps(os.Getpid()) // the count below fails too
	want := slices.DeleteFunc(all, func(a Area) bool { return !a.Shared })
	if got, hasAny, err := Default.SharedMaps(os.Getpid()); err != nil || !hasAny || len(got) < 2 || !slices.Equal(got, want) {
		t.Errorf("%v, %v, %v; want %v", got, hasAny, err, want)
	}
}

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
