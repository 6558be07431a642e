package ferry

import (
	"mosix/internal/tracer"
	"mosix/migrator/freeze"
	"mosix/migrator/thaw"
)

// known is the part of a guest's image that follows from its areas. It holds while /proc/PID/maps has the same text.
type known struct {
	freeze.Known
	clocks thaw.Rewinder
}

// update must follow each stop of the guest, and each step that may change its areas.
func (k *known) update(p *tracer.Process) error {
	changed, err := k.Look(p)
	if changed {
		k.clocks = thaw.Rewinder{}
	}
	return err
}
