package migrator

import (
	"testing"
	"time"
)

func TestOffset(t *testing.T) {
	const us, ms, s = time.Microsecond, time.Millisecond, time.Second
	type ping struct{ sent, ahead, there, back time.Duration } // ahead is the true offset; there and back are delays
	for _, c := range []struct {
		name  string
		pings []ping
		worst time.Duration
	}{
		{"equal delays", []ping{{s, 3 * ms, 10 * ms, 10 * ms}}, 0},
		{"each way is quick once", []ping{{s, time.Hour, 50 * us, 24 * ms}, {s + 25*ms, time.Hour, 24 * ms, 50 * us}}, 10 * us},
		{"a busy node reads the answer late", []ping{{s, time.Hour, 50 * us, 50 * us}, {5 * s, time.Hour, 50 * us, 24 * ms}}, 250 * us},
		{"the clocks have drifted", []ping{{s, 0, 50 * us, 50 * us}, {200 * s, 9 * ms, 10 * ms, 10 * ms}}, 0},
		{"the other node has slept", []ping{{s, 0, 50 * us, 50 * us}, {9 * s, 7 * s, ms, ms}}, 0},
		{"this node has slept", []ping{{s, 0, 50 * us, 50 * us}, {2 * s, -time.Hour, ms, ms}}, 0},
	} {
		var o Offset
		var want time.Duration
		for _, p := range c.pings {
			o, want = o.And(Pinged(p.sent, p.sent+p.there-p.ahead, p.sent+p.there+p.back)), p.ahead
		}
		if off := (o.Middle() - want).Abs(); off > c.worst || off > o.Width()/2 {
			t.Errorf("%s: %+v is %v off, want at most %v", c.name, o, off, c.worst)
		}
	}
}
