package shadow

import (
	"sync/atomic"
	"testing"

	"mosix/homeproxy"
	"mosix/internal/id"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// TestSlotOfCloneInProgress: two threads that call clone at the same time get different slots for
// their children, although the kernel has not written a TID into the first one yet.
func TestSlotOfCloneInProgress(t *testing.T) {
	const slots = 4 // the last one is for held writes
	s := &Shadow{Region: &region.Region{B: make([]byte, stub.SlotOff(slots)), Slots: slots}}
	first := s.freeSlot()
	s.slots = map[id.HomePID]*slot{7: {Slot: s.Region.Slot(0), tid: 7, job: &job{birth: &homeproxy.Birth{}, slot: first}}}
	if second := s.freeSlot(); second == first || second < 0 {
		t.Errorf("the children get the slots %d and %d", first, second)
	}
}

// TestRepeatedClone: a host that has just connected can send a clone twice. The child becomes a shadow
// once: a second attempt would fail, and kill it.
func TestRepeatedClone(t *testing.T) {
	const child = 8
	var attempts atomic.Int32
	out, settled := &results{}, make(chan struct{})
	s := &Shadow{out: out, Region: &region.Region{}, OnBorn: func(_, _ int, tell func(homeproxy.Blob)) error {
		attempts.Add(1)
		<-settled
		tell(homeproxy.Blob{})
		return nil
	}}
	sl := &slot{tid: 7}
	request := func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.endBirth(sl, &job{seq: 1, birth: &homeproxy.Birth{}}, child)
	}
	request()
	request()
	close(settled)
	s.wg.Wait()
	request() // the first result was lost
	s.wg.Wait()
	if attempts.Load() != 1 || len(out.told) != 2 || out.told[1].Ret != child {
		t.Errorf("%d attempts, with the results %+v", attempts.Load(), out.told)
	}
}
