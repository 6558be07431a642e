package pages

import (
	"testing"

	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/tracer"
)

// TestReadPages: on kernels without PAGEMAP_SCAN the pages of a process are read one by one from
// pagemap. The result is the same, except that pages of zeros are not recognized.
func TestReadPages(t *testing.T) {
	feature.Need(t, feature.PagemapScan)
	v := start(t)
	if err := v.tell(`anon 0x500000000000 0x4000000 3
		fill 0x500000001000 0x3000 1
		poke 0x500003fff000 1
		touch 0x500000008000 0x8000
		shared 0x500010000000 0x8000
		poke 0x500010001000 1
		file 0x500020000000 0x8000 3 0x4567
		poke 0x500020001000 1
		touch 0x500020003000 0x1000
		stack 0x8000`); err != nil {
		t.Fatal(err)
	}
	if err := v.held(func(_ *tracer.Process, s *Source) error {
		as, err := v.areas()
		if err != nil {
			return err
		}
		pages := 0
		for _, a := range as {
			scanned, err := kern.ScanPages(s.pagemap, a.Range, 0, nil)
			if err != nil {
				return err
			}
			read, err := kern.ReadPages(s.pagemap, a.Range)
			if err != nil {
				return err
			}
			one := func(rs []kern.PageRegion) map[mem.Addr]uint64 {
				m := map[mem.Addr]uint64{}
				for _, r := range rs {
					if r.Categories&kern.PageSwapped != 0 { // at any time: a page that the kernel is compacting looks so too
						r.Categories ^= kern.PageSwapped | kern.PagePresent
					}
					for at := r.Start; at < r.End; at += mem.PageSize {
						m[at] = r.Categories &^ (kern.PageZero | kern.PageWritten)
					}
				}
				return m
			}
			want, got := one(scanned), one(read)
			pages += len(want)
			for at, c := range want {
				if got[at] != c {
					t.Errorf("page %v of %v: read %#x, scanned %#x", at, a.Range, got[at], c)
				}
			}
			if len(got) != len(want) {
				t.Errorf("area %v: %d pages read, %d scanned", a.Range, len(got), len(want))
			}
		}
		if pages < 16 {
			t.Errorf("only %d pages were found in all", pages)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
}
