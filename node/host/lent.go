package host

import (
	"time"

	"mosix/internal/image"
)

// lend reports the guest's CPU time since the last call. used is the process's total usage away from
// home.
func (t *Tenant) lend(used image.Usage) {
	for {
		before := t.lent.Load()
		if used.Run <= before {
			return
		}
		if t.lent.CompareAndSwap(before, used.Run) {
			t.h.Lent(t.Guest.Process.Home, t.uid, time.Duration(used.Run-before))
			return
		}
	}
}
