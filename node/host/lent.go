package host

import (
	"time"

	"mosix/internal/kern"
)

// lend reports the CPU time that the guest has used here since the last call.
func (t *Tenant) lend() {
	used, err := kern.UsedTime(t.Guest.PID)
	if err != nil {
		return // the guest has ended
	}
	if before := t.lent.Load(); int64(used) > before && t.lent.CompareAndSwap(before, int64(used)) {
		t.h.Lent(t.Guest.Process.Home, t.uid, used-time.Duration(before))
	}
}
