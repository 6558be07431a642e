package shadow

import (
	"testing"

	"mosix/homeproxy"
	"mosix/internal/id"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// TestSlotOfCloneInProgress: two threads that call clone at the same time get different slots for
// their children, although the kernel has not written a TID into the first one yet.
func TestSlotOfCloneInProgress(t *testing.T) {
	const slots = 3
	s := &Shadow{Region: &region.Region{B: make([]byte, stub.SlotOff(slots)), Slots: slots}}
	first := s.freeSlot()
	s.slots = map[id.HomePID]*slot{7: {Slot: s.Region.Slot(0), tid: 7, job: &job{birth: &homeproxy.Birth{}, slot: first}}}
	if second := s.freeSlot(); second == first || second < 0 {
		t.Errorf("the children get the slots %d and %d", first, second)
	}
}
