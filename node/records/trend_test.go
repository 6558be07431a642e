package records

import (
	"slices"
	"testing"
	"time"
)

func TestTrend(t *testing.T) {
	t.Parallel()
	var tr Trend
	for _, c := range []struct {
		at   time.Duration
		busy float64
		want []int
	}{
		{0, 1, []int{100}},
		{trendStep / 2, 2, []int{150}},
		{trendStep, 0.25, []int{150, 25}},
		{4 * trendStep, 3, []int{150, 25, 300, 300, 300}}, // a period that is longer than a step
		{1000 * time.Hour, 0.5, slices.Repeat([]int{50}, trendSteps)},
		{1000*time.Hour + trendStep, 0, append(slices.Repeat([]int{50}, trendSteps-1), 0)},
	} {
		tr.Add(time.Hour+c.at, c.busy)
		if got := tr.Report("n1", 1).BusyPercent; !slices.Equal(got, c.want) {
			t.Fatalf("at %v: got %v, want %v", c.at, got, c.want)
		}
	}
}
