package pages

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/tracer"
)

// TestScatteredWrites: a partly written block of a table is spared, and rounds still find exactly its written pages.
func TestScatteredWrites(t *testing.T) {
	t.Parallel()
	const base = 0x500000000000
	v := start(t)
	if err := v.tell(fmt.Sprintf("anon %d %d 3\nfill %[1]d %[3]d 1", base, LargeArea, blockSize)); err != nil {
		t.Fatal(err)
	}
	page := func(i mem.Addr) mem.Range {
		return mem.Range{Start: base + i*mem.PageSize, End: base + (i+1)*mem.PageSize}
	}
	steps := []struct {
		name         string
		early, late  []mem.Range // written before the round, and between it and Spare
		want         []mem.Range
		spared, lost bool
	}{
		{name: "the first write", early: []mem.Range{page(1)}, want: []mem.Range{page(1)}, spared: true},
		{name: "unprotected writes", early: []mem.Range{page(1), page(511)}, want: []mem.Range{page(1), page(511)}, spared: true, lost: true},
		{name: "after a lost copy", early: []mem.Range{page(5)}, want: []mem.Range{page(1), page(5), page(511)}, spared: true},
		{name: "no write"},
		{name: "a late write", early: []mem.Range{page(7)}, late: []mem.Range{page(9)}, want: []mem.Range{page(7)}},
		{name: "after a late write", want: []mem.Range{page(9)}, spared: true},
	}
	err := v.held(func(p *tracer.Process, s *Source) error {
		all, err := v.areas()
		if err != nil {
			return err
		}
		areas := []image.Area{*image.Find(all, base)}
		areas[0].Advice |= image.HugePage
		s.Stale = true
		if err := errors.Join(s.Track(p.Held()[0]), s.Seed(areas, nil)); err != nil {
			return err
		}
		write := func(pages []mem.Range, text string) {
			for _, r := range pages {
				if _, err := p.Mem.WriteAt([]byte(text), int64(r.Start)); err != nil {
					t.Error(err)
				}
			}
		}
		for _, step := range steps {
			write(step.early, step.name)
			d, err := s.Round(areas, false, nil)
			if err != nil {
				return err
			}
			write(step.late, step.name)
			s.Spare()
			spared := s.Written(areas) == blockSize
			if !slices.Equal(d.Send, step.want) || spared != step.spared {
				t.Errorf("%s: the round has %v, and the block is spared: %t", step.name, d.Send, spared)
			}
			if step.lost {
				s.Rewind()
			} else {
				s.Confirm()
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
