package home

import (
	"context"
	"errors"
	"fmt"

	"mosix/internal/id"
	"mosix/migrator/stay"
	"mosix/node/api"
	"mosix/node/ferry"
)

// Recall asks the host to send a process home, and waits until the process has arrived. If the host
// does not answer, Recall returns an *outage as its error. With the cause api.CauseComeHome it
// keeps waiting instead.
func (h *Home) Recall(ctx context.Context, p id.Process, cause string) error {
	err := h.recall(ctx, nil, p, stay.Recall{Cause: cause})
	if errors.Is(err, stay.ErrKilled) {
		return nil
	}
	return err
}

// fetch recalls a process for the order o. It waits for as long as the process is on its way.
func (h *Home) fetch(ctx context.Context, p id.Process, o Order) error {
	err := h.recall(ctx, o.Asking, p, stay.Recall{Cause: o.Cause, Optional: !o.must(), Limited: true})
	if errors.Is(err, stay.ErrKilled) {
		return fmt.Errorf("%v has ended on its way; if it was killed, dmesg shows whether it lacked memory", p)
	}
	return err
}

// recall gives the order o. The end of ctx cancels it. The end of asking, which may be nil, interrupts it.
func (h *Home) recall(ctx, asking context.Context, p id.Process, o stay.Recall) error {
	order, answer := h.newOrder()
	o.Order = order
	o.Patient = o.Cause == api.CauseComeHome
	h.note(p, o)
	defer h.noteAfter(ctx, p, stay.Cancel{Order: order})()
	if asking != nil {
		defer h.noteAfter(asking, p, stay.Interrupt{Order: order})()
	}
	result := h.await(answer)
	err := result.Err
	if silent, ok := errors.AsType[*stay.Outage](err); ok {
		return outageOf(p, silent)
	}
	switch {
	case result.Host == "": // the stay is over, or the agent ends
		return err
	case errors.Is(err, stay.ErrCancelled):
		err = context.Cause(ctx)
	case errors.Is(err, stay.ErrInterrupted):
		err = ferry.ErrCalledOff
	}
	failure := result.Failure
	if short, ok := errors.AsType[*stay.Shortage](failure); ok {
		failure = &ferry.RefusedError{Refusals: h.lacksMemory(result.Host, short)}
	}
	if failure != nil {
		return fmt.Errorf("%v is still on %s: %w; the last attempt failed: %v", p, result.Host, err, failure)
	}
	return fmt.Errorf("%v is still on %s: %w", p, result.Host, err)
}
