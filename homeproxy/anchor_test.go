package homeproxy

import (
	"testing"

	"mosix/internal/image"
	"mosix/internal/mem"
)

// TestFilterOfMostAnchors: the filter fits into the kernel wherever a process puts its shared memory.
func TestFilterOfMostAnchors(t *testing.T) {
	for _, below := range []mem.Addr{0, mem.PageSize} {
		var opts FilterOptions
		for i := range mem.Addr(image.MaxAnchors) {
			opts.Anchored = append(opts.Anchored, mem.Range{Start: (i+1)<<32 - below, End: (i+1)<<32 + mem.PageSize})
		}
		if n := len(Filter(opts)); n > maxInsns {
			t.Errorf("%d instructions", n)
		}
	}
}
