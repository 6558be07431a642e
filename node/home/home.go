// Package home manages the processes of this node that have moved or are moving. It sends them to
// other nodes, makes the system calls of their guests at home, and takes them back. Its one
// invariant: a process continues here only if its guest can no longer run.
//
// An agent creates one Home. Agree and Adopt give it the processes that an earlier agent has left.
// Then Move moves a process, and Welcome and Serve handle the connections of hosts. WatchHosts runs
// until the agent ends.
//
// A stay.Home decides where each process runs. This package reports events to it, and performs its
// actions: see machine.go.
//
// Locks, in the order in which they are taken:
//
//	copies.mu        held while the stage of a copy is in use
//	Shadow.mu        see package shadow; held while it calls methods of toHost
//	Home.mu          guards the machine, the records of processes and the history
//	away.mu          guards the shadow, the image and the figures of a process that is away
//	Stream.mu        see package ferry; held while it calls the callback of tellNews
//	Names.mu         see package shadow
//	kin.mu           guards the CPU time that processes have used on other nodes
//	toHost.mu        guards the frames that wait to be sent to a host
//	book.mu          guards the accounts of guests
//
// During toHost.Flush, no lock of this list may be held.
//
// Options.Spawn may be called with any of these locks held. The other functions in Options are
// called without them.
package home

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mosix/balancer/budget"
	"mosix/gossip/peer"
	"mosix/homeproxy/shadow"
	"mosix/internal/cgroup"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/tick"
	"mosix/migrator/eligible"
	"mosix/migrator/stay"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/ferry"
	"mosix/node/metrics"
	"mosix/node/watchdogs"
)

// Options are the settings and callbacks that a Home needs from the rest of the agent.
type Options struct {
	*ferry.Env
	Context context.Context // ends when the agent does
	Tick    *tick.Ticker    // schedules the periodic work; may be nil
	Names   *shadow.Names   // watches file names that hosts cache; nil: no caching
	Metrics *metrics.Metrics
	Spawn   func(func()) // starts a goroutine, which must return soon after Context ends
	Event   func(api.Event)
	Watcher Watcher
	// Closing reports whether the agent is shutting down. In that case no process may leave.
	Closing func() bool
	// Exited is called when a guest exits, with its CPU time on other nodes. Shadow.mu is held.
	Exited   func(p id.Process, away time.Duration)
	Capacity func() (cpus, speed float64)
	// Kept reports whether a lock or a rule keeps a process at home.
	Kept         func(id.Process) bool
	Groups       *cgroup.Scope  // finds the limits of processes
	LeaveParents bool           // see config.Config
	Short        func() bool    // reports whether this node is short of memory
	Room         func() uint64  // bytes of memory that takeovers may use
	Surplus      func() uint64  // bytes by which copies may grow in memory
	Bandwidth    func() float64 // of its link, in bytes per second; 0: not known
	CopyDir      string         // has a directory for each copy that is on disk
	// Protect returns what the configuration and the rules ask for a process. flag is Order.Protect.
	Protect func(p id.Process, flag config.Protect) config.Protect
	Kind    func(id.Process) budget.Kind // names the processes that share a bill

	// Functions about other nodes:
	Member   func(id.Node) peer.State                                 // "": unknown node
	Target   func(context.Context, id.Node) *eligible.Target          // nil: the node does not answer
	Admits   func(context.Context, id.Node) image.Refusals            // why the node takes no guests
	HasGuest func(context.Context, id.Node, id.Process) (bool, error) // whether a host has the guest
	Price    func(host id.Node, call time.Duration)                   // records a forwarded call's duration
}

// Home manages the processes of this node that have moved.
type Home struct {
	Options
	kin       kin
	book      book
	watchdogs watchdogs.Table
	protected atomic.Int32 // number of processes with a copy, at the last look
	onDisk    atomic.Bool  // one of them is on disk
	spilling  atomic.Bool  // spillLargest runs

	mu        sync.Mutex
	machine   *stay.Home
	orders    map[stay.Order]chan<- stay.Answer // that have no answer yet
	offers    map[stay.Order]*ferry.Stream      // of the homecomings under way
	lastOrder stay.Order
	awake     stay.Time              // the last call of noteSleep
	records   map[id.Process]*record // processes that have moved, or are moving
	history   []control.Move
}

// New returns a Home without processes.
func New(o Options) *Home {
	return &Home{
		Options: o,
		kin:     kin{of: map[id.Process]*account{}},
		machine: stay.NewHome(o.Node, stay.Leases{Short: o.MoveLease, Long: o.Lease}),
		orders:  map[stay.Order]chan<- stay.Answer{},
		offers:  map[stay.Order]*ferry.Stream{},
		awake:   uptime(),
		records: map[id.Process]*record{},
	}
}

// State returns the state of a process. ok is false if the process has not moved.
func (h *Home) State(p id.Process) (s State, ok bool) {
	now := uptime()
	h.mu.Lock()
	r := h.records[p]
	if r != nil {
		s = h.stateLocked(r, now)
	}
	h.mu.Unlock()
	s.complete()
	return s, r != nil
}

// All returns the states of all processes that have moved or are moving.
func (h *Home) All() (all []State) {
	now := uptime()
	h.mu.Lock()
	for _, r := range h.records {
		all = append(all, h.stateLocked(r, now))
	}
	h.mu.Unlock()
	for i := range all {
		all[i].complete()
	}
	return all
}

// Away returns how many processes of this home run on host. If host is "", it counts all hosts.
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

// HostChanged says that Options.Member has a new answer for host.
func (h *Home) HostChanged(host id.Node) {
	for _, a := range h.aways() {
		if a.where == host {
			a.note(stay.Tick{})
		}
	}
}

// sleep waits for the time d. It returns false if the agent ends first, or if over, which may be nil, is closed.
func (h *Home) sleep(d time.Duration, over <-chan struct{}) bool {
	select {
	case <-h.Tick.After(d):
		return true
	case <-over:
	case <-h.Context.Done():
	}
	return false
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
