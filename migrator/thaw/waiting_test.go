package thaw

import (
	"encoding/binary"
	"testing"

	"mosix/internal/abi"
)

// TestMerged: of the signals that arrive while a process is stopped, only those remain that the
// kernel would have queued.
func TestMerged(t *testing.T) {
	of := func(sig, code, timer int) (si abi.Siginfo) {
		for off, x := range map[int]int{0: sig, 8: code, 16: timer} {
			binary.LittleEndian.PutUint32(si[off:], uint32(int32(x)))
		}
		return si
	}
	got := merged([]abi.Siginfo{of(40, abi.SITimer, 1), of(12, 0, 0), of(40, abi.SITimer, 2), of(40, abi.SIQueue, 1), of(40, abi.SITimer, 1),
		of(12, 0, 0), of(40, abi.SIQueue, 1), of(40, abi.SITimer, 1)})
	want := []abi.Siginfo{of(40, abi.SITimer, 1), of(12, 0, 0), of(40, abi.SITimer, 2), of(40, abi.SIQueue, 1), of(40, abi.SIQueue, 1)}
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
