package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/node/home"
	"mosix/node/host"
	"mosix/node/metrics"
)

// This file empties a node: its guests leave, and its own processes come home.

// evacuator sends guests home, and brings the processes of this home back.
type evacuator struct {
	*base
	home     *home.Home
	host     *host.Host
	met      *metrics.Metrics
	flow     *flow
	presence *presence

	arriving sync.Map // the *ferry.Stream of each incoming guest, and whether it was accepted
}

const (
	// tripsAtOnce is how many concurrent moves a command makes. More moves would only compete for the
	// network.
	tripsAtOnce = 8
	allAtOnce   = 1 << 30
	// tripsPause is the time between two looks for further processes.
	tripsPause = 20 * time.Millisecond
)

// trips calls trip once for each process that list returns, with at most atOnce concurrent calls. The
// list may grow: a guest may fork, and a move may have begun before the node was closed. So list also
// says whether more processes are on their way. trips returns when all calls have ended, and either no
// process is on its way or ctx has ended. It starts no call after ctx has ended.
func trips[T any](ctx context.Context, atOnce int, list func() (all []T, more bool), name func(T) id.Process, trip func(context.Context, T) error) (moved int, left []api.Left) {
	var mu sync.Mutex // guards moved and left
	var wg sync.WaitGroup
	room, tried := make(chan struct{}, atOnce), map[id.Process]bool{}
	for {
		mu.Lock()
		running := len(tried) - moved - len(left)
		mu.Unlock()
		all, more := list()
		for _, x := range all {
			p := name(x)
			if tried[p] {
				continue
			}
			tried[p], more = true, true
			wg.Go(func() {
				room <- struct{}{}
				defer func() { <-room }()
				err := context.Cause(ctx)
				if err == nil {
					err = trip(ctx, x)
				}
				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					moved++
					return
				}
				left = append(left, api.Left{PID: p.PID, Home: p.Home, Why: err.Error()})
			})
		}
		if running == 0 && !more || !pause(ctx, tripsPause) {
			wg.Wait()
			return moved, left
		}
	}
}

func guestName(t *host.Tenant) id.Process { return t.Guest.Process }
func ownName(s home.State) id.Process     { return s.Process }

// departure returns a function for trips that sends a guest home while it computes.
func departure(cause string) func(context.Context, *host.Tenant) error {
	return func(ctx context.Context, t *host.Tenant) error { return t.RetrySendHome(ctx, cause) }
}

// recall returns a function for trips that brings a process of this home back.
func (ev *evacuator) recall(cause string) func(context.Context, home.State) error {
	return func(ctx context.Context, s home.State) error { return ev.home.Recall(ctx, s.Process, cause) }
}

// expel sends the guests that are here now home, and waits until they have left. The last argument
// selects the guests of one home; "" selects all guests.
func (ev *evacuator) expel(ctx context.Context, cause string, of id.Node) (moved int, left []api.Left) {
	guests := slices.DeleteFunc(ev.host.Guests(), func(t *host.Tenant) bool { return of != "" && t.Guest.Process.Home != of })
	return trips(ctx, tripsAtOnce, func() ([]*host.Tenant, bool) { return guests, false }, guestName, departure(cause))
}

// bring recalls the processes of this home that are away now, and waits for them until ctx ends. The
// last argument selects one host; "" selects all hosts.
func (ev *evacuator) bring(ctx context.Context, cause string, from id.Node) (moved int, left []api.Left) {
	away := slices.DeleteFunc(ev.home.All(), func(s home.State) bool { return s.Where == "" || from != "" && s.Where != from })
	return trips(ctx, tripsAtOnce, func() ([]home.State, bool) { return away, false }, ownName, ev.recall(cause))
}

// receive handles the move of a guest to this node, and lets allGuests see it.
func (ev *evacuator) receive(from id.Node, s *ferry.Stream, offer ferry.Offer, admit host.Admit) {
	ev.arriving.Store(s, false)
	defer ev.arriving.Delete(s)
	ev.host.Receive(from, s, offer, func(o ferry.Offer) (image.Refusals, func(bool)) {
		rs, landed := admit(o)
		ev.arriving.Store(s, len(rs) == 0)
		return rs, landed
	})
}

// allGuests lists the guests for trips. It cancels the moves of further guests, and reports whether any
// is still under way. It does nothing if the node takes guests again.
func (ev *evacuator) allGuests() (all []*host.Tenant, more bool) {
	if what, _ := ev.presence.closed(); what == "" {
		return nil, false
	}
	more = ev.callOffArrivals() // first, because a guest is listed before its move ends
	return ev.host.Guests(), more
}

// allAway lists the processes of this home that are away for trips, and reports whether more are leaving.
func (ev *evacuator) allAway() (away []home.State, more bool) {
	for _, s := range ev.home.All() {
		if s.Where != "" {
			away = append(away, s)
		} else if s.Moving {
			more = true
		}
	}
	return away, more
}

// yield makes all guests stop computing at once, and waits until they have left. When ctx ends, the homes
// of protected guests continue from their copies.
func (ev *evacuator) yield(ctx context.Context, cause string) (moved int, left []api.Left) {
	return trips(ev.ctx, allAtOnce, ev.allGuests, guestName, func(_ context.Context, t *host.Tenant) error {
		return t.Yield(ctx, cause)
	})
}

// evacuate blocks this node, sends its guests home and brings its own processes home.
func (ev *evacuator) evacuate(ctx context.Context) (moved int, left []api.Left, err error) {
	if err := ev.presence.order(func(w *wishes) { w.apply(api.OpEvacuate) }); err != nil {
		return 0, nil, err
	}
	moved, left = ev.empty(ctx)
	return moved, left, nil
}

// empty sends the guests of this closed node home, and brings its own processes home. It waits for as
// long as any move makes progress.
func (ev *evacuator) empty(ctx context.Context) (moved int, left []api.Left) {
	ctx, cancel := ev.flow.patient(ctx, time.Minute, looksFlow, nil)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { moved, left = trips(ctx, tripsAtOnce, ev.allGuests, guestName, departure(api.CauseCommand)) })
	came, away := trips(ctx, tripsAtOnce, ev.allAway, ownName, ev.recall(api.CauseCommand))
	wg.Wait()
	return moved + came, append(left, away...)
}

// callOffArrivals cancels the moves of guests to this node, and reports whether any is under way.
func (ev *evacuator) callOffArrivals() (more bool) {
	for s, accepted := range ev.arriving.Range {
		more = true
		if accepted.(bool) {
			s.(*ferry.Stream).CallOff()
		}
	}
	return more
}
