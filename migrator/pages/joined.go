package pages

import (
	"slices"

	"mosix/internal/image"
	"mosix/internal/mem"
)

// joined replaces each run of adjacent private file mappings by one area, if ok accepts its range. A program
// can have a thousand such mappings, and a scan costs more for its call than for their few pages.
func joined(areas []image.Area, skip func(image.Area) bool, ok func(mem.Range) bool) (out []image.Area) {
	plain := func(a image.Area) bool { return a.File && !a.Shared && (skip == nil || !skip(a)) }
	for len(areas) > 0 {
		run, n := areas[0], 1
		for ; n < len(areas) && plain(run) && plain(areas[n]) && areas[n].Start == run.End; n++ {
			run.End = areas[n].End
		}
		if n > 1 && ok(run.Range) {
			out = append(out, run)
		} else {
			out = append(out, areas[:n]...)
		}
		areas = areas[n:]
	}
	return out
}

// tracksAll reports whether the last round of a guest had these areas, and has tracked all the private ones. If
// one was mapped again since, look notices that, and its whole run counts as written.
func (s *Source) tracksAll(areas []image.Area) bool {
	private := func(a image.Area) bool { return !a.Shared }
	return s.Stale && !slices.ContainsFunc(s.unseen, private) && slices.Equal(areas, s.areas)
}
