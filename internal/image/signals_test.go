package image

import (
	"encoding/binary"
	"testing"

	"mosix/internal/abi"
	"mosix/internal/id"
)

func siginfoOf(sig, code int32) (si abi.Siginfo) {
	binary.LittleEndian.PutUint32(si[0:], uint32(sig))
	binary.LittleEndian.PutUint32(si[8:], uint32(code))
	return si
}

// TestAddSignal: a queued signal stays with the thread that has received it.
func TestAddSignal(t *testing.T) {
	queued := siginfoOf(40, abi.SIQueue)
	for _, c := range []struct {
		name     string
		signal   abi.Siginfo
		taker    id.HomePID
		mask     uint64
		pending  []abi.Siginfo
		ofThread int
	}{
		{name: "the thread accepts it", signal: queued, taker: 8, ofThread: 1},
		{name: "the thread blocks it", signal: queued, taker: 8, mask: abi.SigBit(40)},
		{name: "the thread has ended", signal: queued, taker: 9},
		{name: "the first thread has received it", signal: queued, taker: 7},
		{name: "kill has sent it", signal: siginfoOf(40, abi.SIUser), taker: 8},
		{name: "it would overtake", signal: queued, taker: 8, pending: []abi.Siginfo{queued}},
		{name: "another signal waits", signal: queued, taker: 8, pending: []abi.Siginfo{siginfoOf(41, abi.SIQueue)}, ofThread: 1},
	} {
		p := Process{Pending: c.pending, Threads: []Thread{{TID: 7}, {TID: 8, Mask: c.mask}}}
		p.AddSignal(c.signal, c.taker)
		ofThread, ofProcess := len(p.Threads[1].Pending), len(p.Pending)-len(c.pending)
		if ofThread != c.ofThread || ofProcess != 1-c.ofThread {
			t.Errorf("%s: the thread has got %d signals, and the process %d", c.name, ofThread, ofProcess)
		}
	}
}
