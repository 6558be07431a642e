package host

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"mosix/balancer/agent"
	"mosix/internal/transport"
	"mosix/internal/wire"
	"mosix/migrator"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/node/metrics"
)

// Processes that share memory have arrived together, and go home together.

// family is a group of guests that arrived together. Its list is complete before the first guest
// is served.
type family struct{ all []*Tenant }

// beginTrip returns the living guests of t's family, or t alone if it has none. No other move home begins for them
// until end is called. It returns nil if t has ended or is already moving home.
func (t *Tenant) beginTrip() (ts []*Tenant, end func()) {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	if ts = []*Tenant{t}; isClosed(t.done) || t.trip != nil {
		return nil, nil
	} else if t.family != nil {
		ts = slices.DeleteFunc(slices.Clone(t.family.all), func(x *Tenant) bool { return isClosed(x.done) })
	}
	trip := make(chan struct{})
	for _, x := range ts {
		x.trip = trip
	}
	return ts, func() {
		t.h.mu.Lock()
		defer t.h.mu.Unlock()
		for _, x := range ts {
			x.trip = nil
		}
		close(trip)
	}
}

// currentTrip returns a channel that is closed at the end of the guest's move home, or nil if there is none.
func (t *Tenant) currentTrip() <-chan struct{} {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	return t.trip
}

// awaitTrip waits for the end of the move home that is under way, or of ctx.
func (t *Tenant) awaitTrip(ctx context.Context) {
	if trip := t.currentTrip(); trip != nil {
		select {
		case <-trip:
		case <-ctx.Done():
		}
	}
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// goHomeNext is like goHome, but waits for the end of a move that is under way, unless ctx ends first.
func (t *Tenant) goHomeNext(ctx context.Context, cause string, how ferry.Manner) error {
	for {
		err := t.goHome(context.Background(), cause, how)
		if !errors.Is(err, errOnItsWay) {
			return err
		}
		if t.awaitTrip(ctx); ctx.Err() != nil {
			return err
		}
	}
}

var errOnItsWay = errors.New("it is already on its way home")

// SendHome moves a guest home, together with its family. It also returns nil if the guest has
// already ended or left.
func (t *Tenant) SendHome(cause string) error { return t.GoHome(context.Background(), cause, true) }

// GoHome is like SendHome. Unless must is set, it gives up if the freeze would be too long. The end of
// ctx cancels the move, as long as the guest runs.
func (t *Tenant) GoHome(ctx context.Context, cause string, must bool) error {
	return t.goHome(ctx, cause, ferry.Manner{Must: must})
}

func (t *Tenant) goHome(ctx context.Context, cause string, how ferry.Manner) error {
	if cause != api.CauseComeHome && !isClosed(t.done) && t.Guest.Borrows() { // at home its parent would not see its writes
		return errors.New("it uses the memory of its parent (vfork) until it executes a program: try again later")
	}
	ts, end := t.beginTrip()
	if ts == nil && isClosed(t.done) {
		return nil
	} else if ts == nil {
		return errOnItsWay
	}
	defer t.copier.retry()
	defer end()
	if cause == api.CauseComeHome && len(ts) == 1 {
		var gone func()
		how.Keep, gone = t.h.Env.Visits.Begin(t.Guest.Process, rss(t.Guest.PID))
		defer gone()
	}
	var gone bool
	var err error
	if !t.copier.instead(func() { gone, err = t.travel(ctx, ts, cause, how) }) && !isClosed(t.done) {
		return errors.New("the agent of its host is shutting down")
	}
	if gone {
		for _, x := range ts {
			x.returned.Store(true)
			x.forget()
		}
	}
	return err
}

// HasReturned reports whether the process has arrived at its home. GoHome also succeeds for a guest that has ended.
func (t *Tenant) HasReturned() bool { return t.returned.Load() }

// travel moves the guests ts home, and reports whether they run there. It runs in the goroutine of t's copier, for
// whose end forget waits.
func (t *Tenant) travel(ctx context.Context, ts []*Tenant, cause string, how ferry.Manner) (gone bool, err error) {
	h := t.h
	s, err := h.Dial(ctx, t.Guest.Process.Home, transport.ProtoMove)
	if err != nil {
		return false, err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, func() {
		if s.CallOff(); how.AtOnce { // Yield kills the guest, so home loses nothing if Commit is cut off
			s.Close()
		}
	})()
	first := ts[0]
	offer := ferry.Offer{Process: first.Guest.Process, Homeward: true, UID: first.uid, Command: first.Command, Cause: cause}
	if call := t.wants.Load(); call != nil && cause == api.CauseComeHome {
		offer.Call = *call
	}
	var services []ferry.Service
	for _, x := range ts {
		offer.Epoch = max(offer.Epoch, x.Guest.Epoch+1)
		if offer.Bytes += rss(x.Guest.PID); x != first {
			offer.Others = append(offer.Others, x.Guest.Process)
		}
		lost := func() bool { return x.connection() == nil || s.Err() != nil }
		x.send(wire.Usage, wire.Encode(x.usage())) // home keeps the guest's final traffic for the balancer
		services = append(services, ferry.Service{Guest: x.Guest, Tracker: t.copier.tracker, Lost: lost, Freeze: x.freeze, Pause: x.pause})
	}
	out, err := ferry.SendHome(h.Env, s, offer, how, services)
	if w := out.Stats.Written; len(ts) == 1 && out.Stats.Written > 0 {
		first.written.Store(&agent.Writes{Rate: w, At: time.Now()})
	}
	v := metrics.Move{Direction: metrics.Back, Cause: cause, Result: api.ResultMoved, Freeze: out.Stats.Freeze, Total: out.Stats.Total, Bytes: out.Stats.Bytes, Rounds: out.Stats.Rounds}
	switch out.State {
	case migrator.Gone:
		gone, err = true, nil
	case migrator.Committed:
		h.Log.Warn("home did not confirm that it took a guest back: the guest ends with its lease", "process", first.Guest.Process, "err", err)
		v.Result, err = api.ResultFailed, nil
		for _, x := range ts {
			x.doom()
		}
	default:
		for _, x := range ts {
			x.resume()
		}
		v.Result = api.ResultFailed
	}
	h.Metrics.MoveDone(v)
	return gone, err
}

// RetrySendHome is like SendHome, for a guest that another command may already be moving home. It
// tries again for up to 20 s, in case that move fails.
func (t *Tenant) RetrySendHome(ctx context.Context, cause string) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	return t.goHomeNext(ctx, cause, ferry.Manner{Must: true})
}

// doom stops renewing the guest's lease, so the guest is killed when the lease expires. It is
// called when the process may already run at home.
func (t *Tenant) doom() {
	t.mu.Lock()
	t.doomed = true
	if t.conn != nil {
		t.conn.Close()
	}
	t.mu.Unlock()
	t.h.Spawn(func() {
		if t.sleep(t.h.MoveLease+migrator.Margin, nil) {
			t.forget()
		}
	})
}

// Writes returns how fast the guest wrote its memory during the last attempt to move it.
func (t *Tenant) Writes() agent.Writes { return *cmp.Or(t.written.Load(), &agent.Writes{}) }
