package ferry

import (
	"errors"
	"fmt"

	"mosix/internal/image"
	"mosix/internal/tracer"
	"mosix/migrator/eligible"
	"mosix/migrator/freeze"
)

// AddPending calls add, which is freeze.Pending or freeze.AllPending. It returns a RefusedError if too
// many signals are pending.
func (h *Holder) AddPending(img *image.Process, add func(*tracer.Process, *image.Process) error) error {
	if !h.backlog {
		err := add(h.P, img)
		if !errors.Is(err, freeze.ErrBacklog) {
			return err
		}
	}
	why := fmt.Sprintf("It has more than %d pending signals, and would stand still for long while they are read; try again when it has taken them.", image.MostPending)
	return refused(eligible.SignalBacklog, why, fmt.Sprintf("SigQ in /proc/%d/status", h.P.PID))
}
