package node

import (
	"cmp"
	"context"
	"os"
	"slices"
	"sync"
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/ferry"
	"mosix/node/home"
	"mosix/node/host"
)

// This file empties a node: its guests leave, and its own processes come home.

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
func (n *Node) recall(cause string) func(context.Context, home.State) error {
	return func(ctx context.Context, s home.State) error { return n.home.Recall(ctx, s.Process, cause) }
}

// expel sends the guests that are here now home, and waits until they have left. The last argument
// selects the guests of one home; "" selects all guests.
func (n *Node) expel(ctx context.Context, cause string, of id.Node) (moved int, left []api.Left) {
	guests := slices.DeleteFunc(n.host.Guests(), func(t *host.Tenant) bool { return of != "" && t.Guest.Process.Home != of })
	return trips(ctx, tripsAtOnce, func() ([]*host.Tenant, bool) { return guests, false }, guestName, departure(cause))
}

// bring recalls the processes of this home that are away now, and waits for them until ctx ends. The
// last argument selects one host; "" selects all hosts.
func (n *Node) bring(ctx context.Context, cause string, from id.Node) (moved int, left []api.Left) {
	away := slices.DeleteFunc(n.home.All(), func(s home.State) bool { return s.Where == "" || from != "" && s.Where != from })
	return trips(ctx, tripsAtOnce, func() ([]home.State, bool) { return away, false }, ownName, n.recall(cause))
}

// receive handles the move of a guest to this node, and lets allGuests see it.
func (n *Node) receive(from id.Node, s *ferry.Stream, offer ferry.Offer, admit host.Admit) {
	n.arriving.Store(s, false)
	defer n.arriving.Delete(s)
	n.host.Receive(from, s, offer, func(o ferry.Offer) (image.Refusals, func(bool)) {
		rs, landed := admit(o)
		n.arriving.Store(s, len(rs) == 0)
		return rs, landed
	})
}

// allGuests lists the guests for trips. It cancels the moves of further guests, and reports whether any
// is still under way. It does nothing if the node takes guests again.
func (n *Node) allGuests() (all []*host.Tenant, more bool) {
	if what, _ := n.closed(); what == "" {
		return nil, false
	}
	more = n.callOffArrivals() // first, because a guest is listed before its move ends
	return n.host.Guests(), more
}

// allAway lists the processes of this home that are away for trips, and reports whether more are leaving.
func (n *Node) allAway() (away []home.State, more bool) {
	for _, s := range n.home.All() {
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
func (n *Node) yield(ctx context.Context, cause string) (moved int, left []api.Left) {
	return trips(n.ctx, allAtOnce, n.allGuests, guestName, func(_ context.Context, t *host.Tenant) error {
		return t.Yield(ctx, cause)
	})
}

// evacuate blocks this node, sends its guests home and brings its own processes home.
func (n *Node) evacuate(ctx context.Context) (moved int, left []api.Left, err error) {
	if err := n.order(func(w *wishes) { w.apply(api.OpEvacuate) }); err != nil {
		return 0, nil, err
	}
	moved, left = n.empty(ctx)
	return moved, left, nil
}

// empty sends the guests of this closed node home, and brings its own processes home. It waits for as
// long as any move makes progress.
func (n *Node) empty(ctx context.Context) (moved int, left []api.Left) {
	ctx, cancel := n.flow.patient(ctx, time.Minute, looksFlow, nil)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { moved, left = trips(ctx, tripsAtOnce, n.allGuests, guestName, departure(api.CauseCommand)) })
	came, away := trips(ctx, tripsAtOnce, n.allAway, ownName, n.recall(api.CauseCommand))
	wg.Wait()
	return moved + came, append(left, away...)
}

// jobs lists the processes of this home that have moved or have computed for a while, the largest CPU
// time first.
func (n *Node) jobs(asker control.Asker) []api.Process {
	seen := map[int]bool{os.Getpid(): true}
	for _, t := range n.host.Guests() {
		seen[t.Guest.PID] = true
	}
	out := []api.Process{}
	for _, s := range n.home.All() {
		if p, ok := n.row(s); ok {
			seen[int(p.PID)], out = true, append(out, p.Process)
		}
	}
	for _, c := range n.balance.processes() {
		if seen[c.PID] {
			continue
		}
		if p, ok := n.describe(c.PID, asker); ok && !isDaemon(p.Process, c.Age) {
			out = append(out, p.Process)
		}
	}
	for i := range out {
		out[i].Refusals = append(image.Refusals{}, out[i].Refusals...) // JSON clients get a list, not null
	}
	slices.SortFunc(out, func(a, b api.Process) int {
		return cmp.Or(cmp.Compare(b.CPUSeconds, a.CPUSeconds), cmp.Compare(a.PID, b.PID))
	})
	return out
}

// isDaemon reports whether p is init or a service, and has mostly waited. Such a process starts again
// at the next boot, and has no work to lose.
func isDaemon(p api.Process, age time.Duration) bool {
	const busyShare = 0.1
	return (p.PID == 1 || p.Name == "systemd" || p.Unit != "") && p.CPUSeconds < busyShare*age.Seconds()
}
