package home

import (
	"context"
	"fmt"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
)

// Keep brings a process home if it is away, and prevents its moves until release is called. host is the
// node from which it came, or "".
func (h *Home) Keep(ctx context.Context, p id.Process) (host id.Node, release func(), err error) {
	for IsAlive(p) {
		r := h.record(p)
		if a := h.find(p); a != nil {
			host = a.where
			if err := h.fetch(ctx, p, Order{Cause: api.CauseCommand, Asking: ctx}); err != nil && isEnding(p) {
				break
			} else if err != nil {
				return host, nil, fmt.Errorf("bring process %d home: %w", p.PID, err)
			}
		} else if busy := h.beginTrip(r); busy != nil {
			select {
			case <-ctx.Done():
				return host, nil, context.Cause(ctx)
			case <-busy:
			}
		} else if h.find(p) == nil && h.claim(r) {
			return host, func() { h.endTrip(r); h.tidy(r) }, nil
		} else {
			h.endTrip(r)
		}
	}
	return host, func() {}, nil
}

// AddUsage adds to the image of a process at home the CPU time that it has used on other nodes.
func (h *Home) AddUsage(p id.Process, m *image.Process) { h.addUsageTo(m, h.record(p)) }
