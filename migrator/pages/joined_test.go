package pages

import (
	"slices"
	"testing"

	"mosix/internal/image"
	"mosix/internal/mem"
)

func pageRange(from, to mem.Addr) mem.Range {
	return mem.Range{Start: from * mem.PageSize, End: to * mem.PageSize}
}

func TestJoined(t *testing.T) {
	file := func(from, to mem.Addr) image.Area { return image.Area{Range: pageRange(from, to), File: true} }
	areas := []image.Area{file(1, 3), file(3, 5), {Range: pageRange(5, 6)}, file(6, 7), {Range: pageRange(7, 8), File: true, Shared: true},
		file(8, 9), file(10, 11), file(20, 21), file(21, 22)}
	got := joined(areas, nil, func(r mem.Range) bool { return r != pageRange(20, 22) })
	if want := append([]mem.Range{pageRange(1, 5)}, image.Ranges(areas[2:])...); !slices.Equal(image.Ranges(got), want) {
		t.Errorf("got %v, want %v", image.Ranges(got), want)
	}
	s := Source{areas: areas, guards: []mem.Range{pageRange(2, 4)}}
	if guards, err := s.Guards(); err != nil || !slices.Equal(guards, []mem.Range{pageRange(2, 3), pageRange(3, 4)}) {
		t.Errorf("guard pages across two joined areas: %v, %v", guards, err)
	}
}
