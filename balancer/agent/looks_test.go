package agent

import (
	"testing"
	"time"
)

func TestFruitlessLooksBecomeRarerInACrowd(t *testing.T) {
	for _, x := range []struct {
		crowd           float64
		fruitless, want time.Duration
	}{
		{6, time.Second, 50 * time.Millisecond},
		{0, time.Minute, 50 * time.Millisecond},
		{2, time.Minute, 100 * time.Millisecond},
		{90, time.Minute, 200 * time.Millisecond},
	} {
		got := NextLook(x.crowd, x.fruitless)
		if got != x.want {
			t.Errorf("%+v: %v", x, got)
		}
	}
}
