// Package host runs guests: processes of other nodes that compute on this node. It receives them,
// connects each with its home, and sends them home. Its one invariant: HasGuest answers no only if
// the guest can no longer run here.
//
// An agent creates one Host. Adopt and AddStray give it the processes that an earlier agent has
// left. Then Receive accepts guests, and GoHome sends them home. A stay.Host decides all about
// their leases, copies and homecomings. This package reports events to it, and performs its actions.
//
// Locks, in the order in which they are taken:
//
//	Guest.mu       see package guest; held while it calls most methods of Tenant
//	Host.mu        guards the machine, and the tables of guests
//
// Options.Spawn may be called with any of these locks held. The other functions in Options are
// called without them.
package host

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mosix/homeproxy/guest"
	"mosix/internal/cgroup"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/tick"
	"mosix/migrator/stay"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/node/metrics"
)

// Options are the settings and callbacks that a Host needs from the rest of the agent.
type Options struct {
	*ferry.Env
	Context context.Context      // ends when the agent does
	Tick    *tick.Ticker         // schedules the periodic work; may be nil
	Cgroup  []string             // control groups for guests; if empty, the Host creates one
	Limits  func() config.Guests // returns the limits in force
	Nice    int                  // nice value of all guests together (guest_nice)
	Metrics *metrics.Metrics
	Answers *guest.Answers // cache of answers from homes; nil: no caching
	Spawn   func(func())   // starts a goroutine, which must return soon after Context ends
	Event   func(api.Event)
	// RoundTrip is called with the duration of a round trip to a home.
	RoundTrip func(home id.Node, took time.Duration)
	// Talk returns the time of a forwarded call of a guest, and how many seconds the guest waits
	// for home per second of CPU time.
	Talk func(id.Process) (call time.Duration, share float64)
	// Lent is called with CPU time that a guest has used. uid is its user at home. Any lock may be held.
	Lent func(home id.Node, uid uint32, cpu time.Duration)
	// CopyEvery is the time between two copies of a protected guest; 0: the budgets decide.
	CopyEvery time.Duration
}

// Host manages the guests of this node.
type Host struct {
	Options
	Spare guest.Spare
	// GroupError says why New could not set up the control group for guests.
	GroupError error

	group *cgroup.Guests // cgroup of all guests; nil if its setup failed or Options.Cgroup was given
	idle  atomic.Bool    // see Idle

	mu        sync.Mutex
	machine   *stay.Host
	tenants   map[stay.Guest]*Tenant      // all that the machine knows
	orders    map[stay.Order]chan<- error // that have no answer yet
	lastGuest stay.Guest
	lastOrder stay.Order
	guests    map[id.Process]*Tenant
	leaving   map[id.Process]int // number of guests of each process that are ending
	strays    []stray            // processes that may be guests, and that this agent could not adopt
}

// New returns a Host without guests.
func New(o Options) *Host {
	h := &Host{
		Options: o,
		machine: stay.NewHost(stay.Leases{Short: o.MoveLease, Long: o.Lease}),
		tenants: map[stay.Guest]*Tenant{},
		orders:  map[stay.Order]chan<- error{},
		guests:  map[id.Process]*Tenant{},
		leaving: map[id.Process]int{},
	}
	h.makeGroup()
	h.weighAll()
	return h
}

// Guests lists the guests.
func (h *Host) Guests() []*Tenant {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.guests))
}

// makeGroup makes the control group that all guests run in, unless the configuration names one.
func (h *Host) makeGroup() {
	if len(h.Cgroup) > 0 {
		return
	}
	own, err := cgroup.Find()
	var g *cgroup.Guests
	if err == nil {
		g, err = own.MakeGuests(string(h.Node))
	}
	if err == nil {
		l := h.Limits()
		// An earlier agent may have left cpu.idle set on the group.
		if err = g.Limit(l.CPUs, uint64(l.Memory)); err == nil {
			err = g.Idle(false)
		}
	}
	if h.GroupError = err; err != nil {
		h.Log.Warn("cannot set up the control group for guests: the kernel does not limit them", "err", err)
		return
	}
	h.group, h.Cgroup = g, g.Dirs()
}

// Guest returns the guest of a process, or nil.
func (h *Host) Guest(p id.Process) *Tenant {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.guests[p]
}

// StillHere reports whether one of ps is still a guest here. It waits up to two seconds for the
// guest to leave: home may learn that a homecoming has succeeded before this node does.
func (h *Host) StillHere(ps []id.Process) bool {
	late := time.After(2 * time.Second)
	for _, p := range ps {
		if t := h.Guest(p); t != nil {
			select {
			case <-t.done:
			case <-late:
				return true
			}
		}
	}
	return false
}

// HasGuest reports to home whether this node has the guest of p. If the answer is no, home may
// continue the process. So the answer is yes while this node has strays: one of them may be the
// guest.
func (h *Host) HasGuest(home id.Node, p id.Process) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.strays = slices.DeleteFunc(h.strays, func(s stray) bool { return !s.isThere() })
	return len(h.strays) > 0 || p.Home != home || h.guests[p] != nil || h.leaving[p] > 0
}

// left undoes one count in h.leaving.
func (h *Host) left(p id.Process) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.leaving[p]--; h.leaving[p] == 0 {
		delete(h.leaving, p)
	}
}

// stray is a process that may be a guest or a keeper, and that this agent could not adopt.
type stray struct {
	pid   int
	start uint64
}

// isThere reports whether the stray exists. A zombie main thread counts, because other threads may
// still run.
func (s stray) isThere() bool {
	st, err := procfs.Default.Stat(s.pid)
	return err == nil && st.Start == s.start
}

// AddStray records process pid as a stray. Until it ends, HasGuest always answers yes.
func (h *Host) AddStray(pid int) {
	st, err := procfs.Default.Stat(pid)
	if err != nil {
		return // the process has ended
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.strays = append(h.strays, stray{pid, st.Start})
}

// IsKeeper reports whether a process is a keeper of guests, which is not part of the load.
func (h *Host) IsKeeper(pid int) bool {
	return slices.ContainsFunc(h.Guests(), func(t *Tenant) bool { return t.Guest.Den.KeeperID == pid })
}

// Idle gives guests only the CPU time that no other program wants (cpu.idle, SCHED_IDLE). If yes is
// false, it restores their normal share.
func (h *Host) Idle(yes bool) {
	if h.group != nil {
		if err := h.group.Idle(yes); err != nil {
			h.Log.Debug("cannot change the CPU share of the control group for guests", "err", err)
		}
	}
	if h.idle.Store(yes); !yes {
		h.weighAll()
	}
	for _, t := range h.Guests() {
		if err := kern.IdleProcess(t.Guest.PID, yes); err != nil && !kern.IsGone(err) {
			h.Log.Debug("cannot change the scheduling policy of a guest", "pid", t.Guest.PID, "err", err)
		}
	}
}
