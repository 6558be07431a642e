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
	// recallPause lets the host end a failed homecoming. It ignores a Recall frame until then.
	recallPause = 200 * time.Millisecond
	// recallTime is how long a command lets a host begin further attempts to send a process home.
	recallTime = time.Minute
)

// Recall asks the host to send a process home, and waits until the process has arrived. If the host
// does not answer, Recall returns an *outage as its error. With the cause api.CauseComeHome it
// keeps waiting instead.
func (h *Home) Recall(ctx context.Context, p id.Process, cause string) error {
	if a := h.find(p); a != nil {
		return a.recall(ctx, wire.RecallBody{Cause: cause}, nil)
	}
	return nil
}

// fetch recalls a process for the order o. It waits for as long as the process is on its way.
func (h *Home) fetch(ctx context.Context, p id.Process, o Order) (err error) {
	a := h.find(p)
	if a == nil {
		return nil
	} else if o.Asking != nil {
		defer context.AfterFunc(o.Asking, a.wake)()
	}
	defer func() {
		if err == nil && a.killed.Load() {
			err = fmt.Errorf("%v has ended on its way; if it was killed, dmesg shows whether it lacked memory", p)
		}
	}()
	return a.recall(ctx, wire.RecallBody{Cause: o.Cause, Optional: !o.must()}, func(arriving *ferry.Stream, failures int, began time.Time) error {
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

// recall does the work of Recall. It calls check, which may be nil, after each change, and gives up if that
// returns an error. check gets the stream of the homecoming under way, or nil, the number of homecomings that
// have failed, and when recall began. It is also called recallAgain and recallTime after that.
func (a *away) recall(ctx context.Context, b wire.RecallBody, check func(*ferry.Stream, int, time.Time) error) error {
	h, p, began := a.h, a.r.id, time.Now()
	a.mu.Lock()
	before := a.failures
	a.mu.Unlock()
	var asked *toHost // connection on which the last Recall frame was sent
	var at time.Time
	for {
		looked, changed := time.Now(), a.news()
		a.mu.Lock()
		s, heard, arriving, failure, failed, failures := a.conn, a.heard, a.arriving, a.failure, a.failed, a.failures-before
		a.mu.Unlock()
		h.mu.Lock()
		busy, over := a.r.trip, a.r.away != a // Welcome would refuse the guest during a trip
		if h.mu.Unlock(); over {
			<-a.ended
			return nil
		}
		if o := a.outage(); o != nil && arriving == nil && b.Cause != api.CauseComeHome {
			return o
		}
		err := context.Cause(ctx)
		if err == nil && check != nil {
			err = check(arriving, failures, began)
		}
		switch {
		case err != nil && failure != nil:
			return fmt.Errorf("%v is still on %s: %w; the last attempt failed: %v", p, a.where, err, failure)
		case err != nil:
			return fmt.Errorf("%v is still on %s: %w", p, a.where, err)
		case s != nil && arriving == nil && busy == nil && time.Since(failed) > recallPause && (s != asked || time.Since(at) > recallAgain):
			s.queue(wire.Recall, wire.Encode(b))
			h.Spawn(s.Flush)
			asked, at = s, time.Now()
		}
		select {
		case <-a.ended:
			return nil
		case <-ctx.Done():
		case <-changed:
		case <-busy:
		case <-firstSince(looked, at.Add(recallAgain), failed.Add(recallPause), began.Add(recallAgain), began.Add(recallTime),
			heard.Add(silentWhenDead), heard.Add(silentAnyway)):
		}
	}
}

func (a *away) setArriving(s *ferry.Stream) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.arriving = s
	a.wakeLocked()
}
