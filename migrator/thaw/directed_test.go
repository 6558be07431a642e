package thaw

import (
	"encoding/binary"
	"os"
	"testing"

	"mosix/internal/abi"
	"mosix/internal/region"
)

// TestQueuedSignalIsForTheProcess: a second thread of a shadow has taken a signal of sigqueue, although the first
// thread accepts it. The signal must outlive that thread.
func TestQueuedSignalIsForTheProcess(t *testing.T) {
	var si abi.Siginfo
	for off, x := range map[int]int{0: abi.FirstRealTime + 5, 8: abi.SIQueue, 16: os.Getppid()} {
		binary.LittleEndian.PutUint32(si[off:], uint32(int32(x)))
	}
	if Directed(os.Getpid(), os.Getpid()+1, &region.Region{}, &si) {
		t.Error("the signal of another process counts as directed")
	}
}
