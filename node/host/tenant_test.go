package host

import "testing"

// The tenant has no Guest, as its region is unmapped after its end.
func TestEndedGuestGetsNoLease(t *testing.T) {
	ended := &Tenant{done: make(chan struct{})}
	close(ended.done)
	if _, _, err := ended.firstLease(nil, 1); err == nil || ended.extendLocked(1) == nil || ended.mayAttach() {
		t.Error("a guest that has ended while it attached gets a lease")
	}
}
