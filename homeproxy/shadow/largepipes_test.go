package shadow

import (
	"slices"
	"testing"
)

// TestPipeShare: the first stream gets the largest pipe, the hundredth a large one, and all keep to the budget.
func TestPipeShare(t *testing.T) {
	for budget, least := range map[int]int{32 << 20: 256 << 10, 128 << 20: 1 << 20} {
		var open []largePipe
		added := 0
		for range 1000 {
			most := pipeShare(budget, open)
			i := slices.IndexFunc(streamSizes, func(size int) bool { return size <= most })
			if i < 0 {
				break
			}
			open = append(open, largePipe{size: streamSizes[i]})
			added += streamSizes[i] - usualPipe
		}
		if len(open) < 100 || open[0].size != 4<<20 || open[99].size < least || added > budget {
			t.Errorf("a budget of %d MiB adds %d MiB to these pipes: %v", budget>>20, added>>20, open)
		}
	}
}
