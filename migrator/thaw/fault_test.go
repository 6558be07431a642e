package thaw

import (
	"testing"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// TestUnblocked: SIGILL is unblocked in threads that block all signals, and only those are listed.
func TestUnblocked(t *testing.T) {
	g := &region.Region{B: make([]byte, stub.HeaderOff+0x4000)}
	g.Lacking().Host = stub.LacksInstructions
	const all = 0xfffffffe7ffbfeff
	for tid := 10; tid < 13; tid++ {
		th := image.Thread{Mask: all}
		if err := unblock(g, &th, tid); err != nil || th.Mask != all&^abi.SigBit(abi.SIGILL) {
			t.Fatalf("thread %d has the mask %#x: %v", tid, th.Mask, err)
		}
	}
	some := image.Thread{Mask: abi.SigBit(abi.SIGILL) | abi.SigBit(abi.SIGTERM)}
	if unblock(g, &some, 13) == nil {
		t.Error("a thread in which handlers run has another mask in their frames")
	}
	ForgetUnblocked(g, 11)
	ForgetUnblocked(g, 99)
	for tid, want := range map[int]bool{0: false, 10: true, 11: false, 12: true, 13: false} {
		if IsUnblocked(g, tid) != want {
			t.Errorf("thread %d: %v", tid, !want)
		}
	}
	for range stub.Unblocked - 3 {
		if err := unblock(g, &image.Thread{Mask: all}, 20); err != nil {
			t.Fatal(err)
		}
	}
	if unblock(g, &image.Thread{Mask: all}, 20) == nil || !IsUnblocked(g, 12) {
		t.Error("there is room for more threads than the list has entries")
	}
}
