package home

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/migrator/eligible"
	"mosix/migrator/stay"
	"mosix/node/api"
)

// Keep brings a process home if it is away, and prevents its moves until release is called. host is the
// node from which it came, or "".
func (h *Home) Keep(ctx context.Context, p id.Process) (host id.Node, release func(), err error) {
	for IsAlive(p) {
		release, err := h.reserve(ctx, p, stay.Reserve{For: stay.ToKeep, Patient: true})
		if errors.Is(err, stay.ErrAway) {
			s, _ := h.State(p)
			host = cmp.Or(s.Where, host)
			err = h.fetch(ctx, p, Order{Cause: api.CauseCommand, Asking: ctx})
		} else if err == nil {
			return host, release, nil
		}
		if err != nil && isEnding(p) {
			break
		}
		if err != nil {
			return host, nil, fmt.Errorf("bring process %d home: %w", p.PID, err)
		}
	}
	return host, func() {}, nil
}

// reserve gives the order o, which the end of ctx cancels. The process has a record until release is called.
func (h *Home) reserve(ctx context.Context, p id.Process, o stay.Reserve) (release func(), err error) {
	order, answer := h.newOrder()
	o.Order = order
	h.note(p, o)
	defer h.noteAfter(ctx, p, stay.Cancel{Order: order})()
	err = h.await(answer).Err
	if errors.Is(err, stay.ErrCancelled) {
		return nil, context.Cause(ctx)
	}
	if err != nil {
		return nil, err
	}
	r := h.record(p)
	return func() {
		h.note(p, stay.Release{Order: order})
		h.tidy(r)
	}, nil
}

// gather reserves the other members of a family. It returns a refusal if one of them is moving or away.
func (h *Home) gather(ctx context.Context, others []eligible.Facts) (rs []*record, release func(), refusal *image.Refusal) {
	var releases []func()
	release = func() {
		for _, f := range releases {
			f()
		}
	}
	for i := range others {
		f := &others[i]
		p := id.Process{Home: h.Node, PID: id.HomePID(f.PID), Start: f.Stat.Start}
		done, err := h.reserve(ctx, p, stay.Reserve{For: stay.ToLeave})
		if err != nil {
			release()
			why := "A process with which it shares memory is being moved; try again in a moment."
			if errors.Is(err, stay.ErrAway) {
				why = "A process with which it shares memory runs on another node; move that one home first."
			}
			return nil, nil, &image.Refusal{What: "moving", Why: why, Evidence: f.Relative()}
		}
		releases = append(releases, done)
		rs = append(rs, h.record(p))
	}
	return rs, release, nil
}

// AddUsage adds to the image of a process at home the CPU time that it has used on other nodes.
func (h *Home) AddUsage(p id.Process, m *image.Process) { h.addUsageTo(m, h.record(p)) }
