package thaw

import (
	"encoding/binary"
	"testing"

	"mosix/internal/abi"
	"mosix/internal/image"
)

func siginfoOf(sig, code, timer int) (si abi.Siginfo) {
	for off, x := range map[int]int{0: sig, 8: code, 16: timer} {
		binary.LittleEndian.PutUint32(si[off:], uint32(int32(x)))
	}
	return si
}

// TestMerged: of the signals that arrive while a process is stopped, only those remain that the
// kernel would have queued.
func TestMerged(t *testing.T) {
	got := merged([]abi.Siginfo{siginfoOf(40, abi.SITimer, 1), siginfoOf(12, 0, 0), siginfoOf(40, abi.SITimer, 2), siginfoOf(40, abi.SIQueue, 1), siginfoOf(40, abi.SITimer, 1),
		siginfoOf(12, 0, 0), siginfoOf(40, abi.SIQueue, 1), siginfoOf(40, abi.SITimer, 1)})
	want := []abi.Siginfo{siginfoOf(40, abi.SITimer, 1), siginfoOf(12, 0, 0), siginfoOf(40, abi.SITimer, 2), siginfoOf(40, abi.SIQueue, 1), siginfoOf(40, abi.SIQueue, 1)}
	want[0].SetOverruns(2)
	if len(got) != len(want) {
		t.Fatalf("%d signals wait, want %d", len(got), len(want))
	}
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("signal %d is %d of timer %d, overruns %d", i, got[i].Signo(), got[i].TimerID(), got[i].Overruns())
		}
	}
}

// TestMayBeFor: at a homecoming, a queued signal stays with the thread that has received it.
func TestMayBeFor(t *testing.T) {
	queued := siginfoOf(40, abi.SIQueue, 0)
	for _, c := range []struct {
		name    string
		signal  abi.Siginfo
		mask    uint64
		pending []abi.Siginfo
		want    bool
	}{
		{name: "the thread accepts it", signal: queued, want: true},
		{name: "the thread blocks it", signal: queued, mask: abi.SigBit(40)},
		{name: "kill has sent it", signal: siginfoOf(40, 0, 0)},
		{name: "it would overtake", signal: queued, pending: []abi.Siginfo{queued}},
		{name: "another signal waits", signal: queued, pending: []abi.Siginfo{siginfoOf(41, abi.SIQueue, 0)}, want: true},
	} {
		m := image.Process{Pending: c.pending, Threads: []image.Thread{{}, {Mask: c.mask}}}
		if got := mayBeFor(&m, 1, &c.signal); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
