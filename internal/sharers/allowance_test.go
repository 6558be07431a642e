package sharers

import (
	"testing"
	"time"
)

func TestAllowance(t *testing.T) {
	const search, span = 10 * time.Millisecond, 100 * time.Second
	a := allowance{burst: time.Second}
	var spent time.Duration
	for at := range span / search {
		now := time.Unix(0, int64(at*search))
		if a.permits(now) {
			a.spend(now, now.Add(search))
			spent += search
		}
	}
	if spent != a.burst+span/timeFactor {
		t.Errorf("endless requests have got %v of %v", spent, span)
	}
}
