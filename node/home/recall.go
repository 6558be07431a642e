package home

import (
	"context"
	"errors"
	"fmt"
	"time"

	"mosix/internal/id"
	"mosix/internal/wire"
	"mosix/node/api"
	"mosix/node/ferry"
)

const (
	recallAgain = 3 * time.Second
	// recallTime is how long a command lets a host begin further attempts to send a process home.
	recallTime = time.Minute
)

// Recall asks the host to send a process home, and waits until the process has arrived. If the host
// does not answer, Recall returns an *outage as its error. With the cause api.CauseComeHome it
// keeps waiting instead.
func (h *Home) Recall(ctx context.Context, p id.Process, cause string) error {
	return h.recall(ctx, p, wire.RecallBody{Cause: cause}, nil)
}

// fetch recalls a process for the order o. It waits for as long as the process is on its way.
func (h *Home) fetch(ctx context.Context, p id.Process, o Order) (err error) {
	began, a := time.Now(), h.find(p)
	defer func() {
		if err == nil && a != nil && a.killed.Load() {
			err = fmt.Errorf("%v has ended on its way; if it was killed, dmesg shows whether it lacked memory", p)
		}
	}()
	return h.recall(ctx, p, wire.RecallBody{Cause: o.Cause, Optional: !o.must()}, func(arriving *ferry.Stream, failures int) error {
		interrupted := o.Asking != nil && o.Asking.Err() != nil
		switch {
		case arriving != nil && interrupted:
			arriving.CallOff()
		case arriving != nil:
		case interrupted && (failures > 0 || time.Since(began) > recallAgain): // the host may be about to begin
			return ferry.ErrCalledOff
		case failures > 0 && !o.must():
			return errors.New("its host has given the move up")
		case time.Since(began) > recallTime:
			return errors.New("its host did not send it home within a minute")
		}
		return nil
	})
}

// recall does the work of Recall. It keeps calling check, which may be nil, and gives up if that
// returns an error. check gets the stream of the homecoming under way, or nil, and the number of
// homecomings that have failed.
func (h *Home) recall(ctx context.Context, p id.Process, b wire.RecallBody, check func(*ferry.Stream, int) error) error {
	a := h.find(p)
	if a == nil {
		return nil
	}
	a.mu.Lock()
	before := a.failures
	a.mu.Unlock()
	var asked *toHost // connection on which the last Recall frame was sent
	var at time.Time
	for {
		a.mu.Lock()
		s, arriving, failure, failures := a.conn, a.arriving, a.failure, a.failures-before
		a.mu.Unlock()
		if o := a.outage(); o != nil && arriving == nil && b.Cause != api.CauseComeHome {
			return o
		}
		err := context.Cause(ctx)
		if err == nil && check != nil {
			err = check(arriving, failures)
		}
		switch {
		case err != nil && failure != nil:
			return fmt.Errorf("%v is still on %s: %w; the last attempt failed: %v", p, a.where, err, failure)
		case err != nil:
			return fmt.Errorf("%v is still on %s: %w", p, a.where, err)
		case s != nil && arriving == nil && (s != asked || time.Since(at) > recallAgain):
			s.queue(wire.Recall, wire.Encode(b))
			h.Spawn(s.Flush)
			asked, at = s, time.Now()
		}
		select {
		case <-a.ended:
			return nil
		case <-ctx.Done():
		case <-time.After(200 * time.Millisecond):
		}
	}
}

func (a *away) setArriving(s *ferry.Stream) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.arriving = s
}
