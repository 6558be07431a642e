package eligible

import (
	"errors"
	"slices"
	"testing"

	"mosix/internal/feature"
	"mosix/internal/image"
)

// Too many areas or threads are refused before anything is copied.
func TestTooMuchOfIt(t *testing.T) {
	most := localMaxMaps()
	if most == 0 {
		feature.Unless(t, errors.New("/proc/sys/vm/max_map_count"))
	}
	for _, x := range []struct {
		name           string
		threads, areas int
		target         *Target
		want           string
	}{
		{"1,000 threads", 1000, 0, nil, ""},
		{"2,000 threads", 2000, 0, nil, TooManyThreads},
		{"20,000 areas", 1, 20000, nil, ""},
		{"as many areas as there may be", 1, most, nil, TooManyAreas},
		{"more than the target allows", 1, 2000, &Target{Name: "n2", MaxMaps: 2000}, TooManyAreas},
		{"the target does not say", 1, 2000, &Target{Name: "n2"}, ""},
	} {
		f := recorded(t, 4711, false)
		// The limit depends on the size of the registers. These end where those of AVX-512 do.
		f.CPU.XSave = slices.Clone(f.CPU.XSave[:1])
		f.CPU.XSave[0].Offset, f.CPU.XSave[0].Size = 1664, 1024
		for len(f.Threads) < x.threads {
			f.Threads = append(f.Threads, f.Threads[0])
		}
		for len(f.Areas) < x.areas {
			f.Areas = append(f.Areas, f.Areas[0])
		}
		r := &refusals{}
		judgeSize(r, &f, x.target)
		if got := words(r.done()); x.want == "" && len(got) > 0 || x.want != "" && !slices.Contains(got, x.want) {
			t.Errorf("%s: %q, want %q", x.name, got, x.want)
		}
		wantWords(t, r.done(), words(r.done())...)
	}
	// recordSize agrees with the size of a real image.
	f := recorded(t, 4711, false)
	img := image.Family{Members: []image.Process{{Threads: make([]image.Thread, len(f.Threads)), Areas: make([]image.Area, len(f.Areas))}}}
	if real, said := len(img.Encode()), recordSize(&f); said < real {
		t.Errorf("an image of %d bytes was taken for one of %d", real, said)
	}
}

// A process stays if its page of counts could take the room of its next mmap.
func TestNearLimitOfAddressSpace(t *testing.T) {
	f := recorded(t, 4711, false)
	var size uint64
	for _, a := range f.Areas {
		size += a.Len()
	}
	for limit, stays := range map[uint64]bool{size + 64<<10: true, size + 2<<20: false, ^uint64(0): false} {
		f.SpaceLimit = limit
		r := &refusals{}
		judgeSize(r, &f, nil)
		if got := words(r.done()); slices.Contains(got, Limit) != stays {
			t.Errorf("with %d of %d bytes in use: %q", size, limit, got)
		}
	}
}
