package node

import (
	"testing"
	"time"
)

// A verdict about a process that hardly runs is kept longer.
func TestVerdictHolds(t *testing.T) {
	for _, tt := range []struct {
		age, used time.Duration
		want      bool
	}{
		{time.Second, time.Hour, true}, {6 * time.Second, time.Second, false}, {6 * time.Second, 20 * time.Millisecond, true},
		{2 * time.Minute, 0, false},
	} {
		v := verdict{at: time.Now().Add(-tt.age), cpu: time.Minute}
		if got := v.holds(time.Minute + tt.used); got != tt.want {
			t.Errorf("after %v, in which the process has used %v: %v, want %v", tt.age, tt.used, got, tt.want)
		}
	}
}

func TestLastingRefusalIsKeptLonger(t *testing.T) {
	for _, tt := range []struct {
		lasted, age time.Duration
		want        bool
	}{{0, 6 * time.Second, false}, {20 * time.Second, 10 * time.Second, true}, {20 * time.Second, 21 * time.Second, false}, {time.Hour, 61 * time.Second, false}} {
		at := time.Now().Add(-tt.age)
		if got := (verdict{at: at, since: at.Add(-tt.lasted)}).holds(time.Hour); got != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}
