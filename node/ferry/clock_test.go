package ferry

import (
	"testing"
	"time"

	"mosix/internal/image"
	"mosix/migrator"
)

// TestBehind: a process waits until each clock that it can read shows at least what it has read
// elsewhere, and not longer.
func TestBehind(t *testing.T) {
	const ms = int64(time.Millisecond)
	was := [3]int64{1000 * ms, 2000 * ms, 3000 * ms}
	after := func(n int64) [3]int64 { return [3]int64{was[0] + n*ms, was[1] + n*ms, was[2] + n*ms} }
	for _, c := range []struct {
		name string
		then [3]int64 // CommitBody.Late
		now  [3]int64
		late int64 // of the coarse clocks here
		want time.Duration
	}{
		{"later", [3]int64{}, after(5), 4 * ms, 0},
		{"a clock is behind", [3]int64{}, [3]int64{was[0] + 9*ms, was[1] - 3*ms, was[2] + 9*ms}, 0, 3 * time.Millisecond},
		{"the coarse clock may have been as far", [3]int64{}, after(1), 4 * ms, 3 * time.Millisecond},
		{"it was as late there", [3]int64{4 * ms, 0, 4 * ms}, after(1), 4 * ms, 0},
		{"it was less late there", [3]int64{1 * ms, 0, 1 * ms}, after(1), 4 * ms, 2 * time.Millisecond},
		{"only realtime was not late", [3]int64{4 * ms, 0, 0}, after(1), 4 * ms, 3 * time.Millisecond},
		{"the others must be right too", [3]int64{4 * ms, 0, 4 * ms}, after(-2), 0, 2 * time.Millisecond},
	} {
		f := &image.Family{Members: []image.Process{{Clocks: after(-1)}, {Clocks: was}}}
		if got := behind(f, c.then, c.now, c.late); got != c.want {
			t.Errorf("%s: waits for %v, want %v", c.name, got, c.want)
		}
	}
}

// TestLongestWait: a process waits for the whole drift of its host's clock, but not for a night's sleep of its home.
func TestLongestWait(t *testing.T) {
	const now, s = 24 * time.Hour, time.Second
	for lead, want := range map[time.Duration]time.Duration{-5 * s: s, 0: s, 4 * s: 5 * s, 8 * time.Hour: s} {
		f := &image.Family{Members: []image.Process{{Clocks: [3]int64{int64(now + lead)}}}}
		if got := longestWait(f, int64(now)); got != want {
			t.Errorf("with a lead of %v it waits up to %v, want %v", lead, got, want)
		}
	}
}

// TestOffsets: an earlier move helps one whose answers are late, but does not spoil one that is as exact.
func TestOffsets(t *testing.T) {
	const ms, s = time.Millisecond, time.Second
	var o Offsets
	o.add("near", migrator.Offset{Low: -ms / 20, High: ms / 20, At: s})
	o.add("slewed", migrator.Offset{Low: -10 * ms, High: 10 * ms, At: s})
	if got := o.add("near", migrator.Offset{Low: -ms / 20, High: 24 * ms, At: 5 * s}).Middle(); got.Abs() > ms/2 {
		t.Errorf("after late answers the offset is %v, want about 0", got)
	}
	if got := o.add("slewed", migrator.Offset{Low: 12 * ms, High: 32 * ms, At: 45 * s}).Middle(); got != 22*ms {
		t.Errorf("after a slew the offset is %v, want 22ms", got)
	}
}
