// Package home manages the processes of this node that have moved or are moving. It sends them to
// other nodes, makes the system calls of their guests at home, and takes them back. Its one
// invariant: a process continues here only if its guest can no longer run.
//
// An agent makes one Home. Agree and Adopt tell it what an earlier agent has left. Then Move moves
// a process, and Welcome and Serve handle the connections of hosts. WatchHosts runs as long as the
// agent.
//
// Locks, in the order in which they are taken:
//
//	record.trip      held while a process moves
//	Shadow.traceMu   see package shadow; Close holds it while it waits for adoptChild
//	Home.mu          guards the records of processes and the history
//	away.mu          guards a process that is away; a family is locked in the order of its PIDs
//	Shadow.mu        see package shadow; held while it calls methods of toHost
//	Stream.mu        see package ferry; held while it calls the function that tellNews has set
//	Names.mu         see package shadow
//	kin.mu           guards the CPU time that processes have used on other nodes
//	unconfirmed.mu   guards the signals that a host has not confirmed
//	toHost.mu        guards the frames that wait to be sent to a host
//
// toHost.sending is held while they are sent. It is taken with none of these locks held, but for
// record.trip.
//
// Of the functions in Options, Spawn is called with any of these locks held, Member with away.mu,
// and the others at most with record.trip.
package home

import (
	"context"
	"slices"
	"sync"
	"time"

	"mosix/ferry"
	"mosix/gossip/peer"
	"mosix/homeproxy/shadow"
	"mosix/internal/beat"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/metrics"
)

// Options are what a Home needs of the rest of the agent.
type Options struct {
	*ferry.Env
	Context  context.Context // ends when the agent does
	Beat     *beat.Beat      // times of the periodic work; may be nil
	Names    *shadow.Names   // the names that hosts may remember; nil: none
	Metrics  *metrics.Metrics
	Spawn    func(func()) // runs a function in a goroutine; it must end soon after Context
	Dial     func(ctx context.Context, to id.Node, proto string) (*ferry.Stream, error)
	Event    func(api.Event)
	Closing  func() bool                            // the agent is about to end: no process may leave
	Exited   func(p id.Process, away time.Duration) // a guest exits after so much CPU time on other nodes; Shadow.mu is held
	Capacity func() (cpus, speed float64)

	// What is known of another node:
	Member   func(id.Node) peer.State                                 // "": nothing
	Target   func(context.Context, id.Node) *eligible.Target          // nil: it does not answer
	Admits   func(context.Context, id.Node) image.Refusals            // why it takes no guests
	HasGuest func(context.Context, id.Node, id.Process) (bool, error) // whether it has a guest of this node
	Price    func(host id.Node, call time.Duration)                   // is told how long a forwarded call takes
}

// Home manages the processes of this node that have moved.
type Home struct {
	Options
	kin kin

	mu      sync.Mutex
	records map[id.Process]*record // processes that have moved, or are moving
	history []control.Move
}

// New returns a Home without processes.
func New(o Options) *Home { return &Home{Options: o, records: map[id.Process]*record{}} }

// State returns the record of a process. ok is false if it has not moved and is not locked.
func (h *Home) State(p id.Process) (s State, ok bool) {
	h.mu.Lock()
	r := h.records[p]
	if r != nil {
		s = r.copyLocked()
	}
	h.mu.Unlock()
	s.complete()
	return s, r != nil
}

// All returns the states of all processes that have moved, are moving or are locked.
func (h *Home) All() (all []State) {
	h.mu.Lock()
	for _, r := range h.records {
		all = append(all, r.copyLocked())
	}
	h.mu.Unlock()
	for i := range all {
		all[i].complete()
	}
	return all
}

// Away returns how many processes are on a node; "": on any other node.
func (h *Home) Away(host id.Node) (count int) {
	for _, a := range h.aways() {
		if host == "" || a.where == host {
			count++
		}
	}
	return count
}

// Moves returns the latest moves, the oldest first.
func (h *Home) Moves() []control.Move {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.history)
}

// Pin locks a process, so that the balancer does not move it, or unlocks it.
func (h *Home) Pin(p id.Process, yes bool) {
	r := h.record(p)
	h.mu.Lock()
	h.records[p], r.Pinned = r, yes
	h.mu.Unlock()
	h.tidy(r)
}

// find returns a process that is away, or nil.
func (h *Home) find(p id.Process) *away {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r := h.records[p]; r != nil {
		return r.away
	}
	return nil
}

// aways lists the processes that are away.
func (h *Home) aways() []*away {
	h.mu.Lock()
	defer h.mu.Unlock()
	var all []*away
	for _, r := range h.records {
		if r.away != nil {
			all = append(all, r.away)
		}
	}
	return all
}
