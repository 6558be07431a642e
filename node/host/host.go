// Package host runs guests: processes of other nodes that compute on this one. It takes them in,
// connects each with its home, and sends them home. Its one invariant: a node that asks for a guest
// of its own gets the answer no only if the guest cannot run here any more.
//
// An agent makes one Host. Adopt and AddStray tell it what an earlier agent has left. Then Receive
// takes guests in, and SendHome sends them away.
//
// Locks, in the order in which they are taken:
//
//	Tenant.trip    held while a guest moves home
//	Guest.traceMu  see package guest; it and Den.birthMu are held during Tenant.Born
//	Host.mu        guards the guests, and what may be one
//	Guest.mu       see package guest; held while it calls most methods of Tenant
//	Tenant.mu      guards the connection of a guest with its home
//	lines.mu       guards the connections that wait for a guest
//
// Of the functions in Options, Spawn is called with any of these locks held, and the others at most
// with Tenant.trip.
package host

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mosix/ferry"
	"mosix/homeproxy/guest"
	"mosix/internal/beat"
	"mosix/internal/cgroup"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/node/metrics"
)

// Options are what a Host needs of the rest of the agent.
type Options struct {
	*ferry.Env
	Context context.Context // ends when the agent does
	Beat    *beat.Beat      // times of the periodic work; may be nil
	Cgroup  []string        // control groups for guests; none: the Host makes one
	Limits  config.Guests
	Nice    int // of all guests together
	Metrics *metrics.Metrics
	Answers *guest.Answers // the cache of answers from homes; nil: not kept
	Spawn   func(func())   // runs a function in a goroutine; it must end soon after Context
	Dial    func(ctx context.Context, to id.Node, proto string) (*ferry.Stream, error)
	Event   func(api.Event)
	// RoundTrip is told how long an answer of home took.
	RoundTrip func(home id.Node, took time.Duration)
	// Talk returns the time of a forwarded call of a guest, and how many seconds it waits for home
	// per second of CPU time.
	Talk func(id.Process) (call time.Duration, share float64)
}

// Host manages the guests of this node.
type Host struct {
	Options
	group *cgroup.Guests // for guests; nil: there is none, or the configuration names others
	lines lines
	idle  atomic.Bool // see Idle

	mu      sync.Mutex
	guests  map[id.Process]*Tenant
	leaving map[id.Process]int // guests that are just being ended, with their number per process
	strays  []stray            // processes that may be guests, and that this agent could not adopt
}

// New returns a Host without guests.
func New(o Options) *Host {
	h := &Host{Options: o, guests: map[id.Process]*Tenant{}, leaving: map[id.Process]int{}}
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
		l := h.Limits
		// An earlier agent may have left it idle.
		if err = g.Limit(l.CPUs, uint64(l.Memory)); err == nil {
			err = g.Idle(false)
		}
	}
	if err != nil {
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
// guest to leave: home may know of its return before this node does.
func (h *Host) StillHere(ps []id.Process) bool {
	for late := time.Now().Add(2 * time.Second); ; time.Sleep(5 * time.Millisecond) {
		h.mu.Lock()
		here := slices.ContainsFunc(ps, func(p id.Process) bool { return h.guests[p] != nil })
		h.mu.Unlock()
		if !here || time.Now().After(late) {
			return here
		}
	}
}

// HasGuest answers home whether this node has a guest. If the answer is no, home may continue the
// process. So it is yes while this node has strays: one of them may be the guest.
func (h *Host) HasGuest(home id.Node, p id.Process) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.strays = slices.DeleteFunc(h.strays, func(s stray) bool { return !s.isThere() })
	return len(h.strays) > 0 || p.Home != home || h.guests[p] != nil || h.leaving[p] > 0
}

// stray is a process that may be a guest or a keeper, and that this agent could not adopt.
type stray struct {
	pid   int
	start uint64
}

// isThere returns true also if only the first thread has ended: others may still run.
func (s stray) isThere() bool {
	st, err := procfs.Default.Stat(s.pid)
	return err == nil && st.Start == s.start
}

// AddStray records process pid as a stray. Until it ends, HasGuest always answers yes.
func (h *Host) AddStray(pid int) {
	st, err := procfs.Default.Stat(pid)
	if err != nil {
		return // it has ended
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.strays = append(h.strays, stray{pid, st.Start})
}

// IsKeeper reports whether a process is a keeper of guests, which is not part of the load.
func (h *Host) IsKeeper(pid int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, t := range h.guests {
		if t.Guest.Den.KeeperID == pid {
			return true
		}
	}
	return false
}

// Idle gives guests only CPU time that no other program wants (cpu.idle, SCHED_IDLE), or
// their ordinary share again.
func (h *Host) Idle(yes bool) {
	if h.group != nil {
		if err := h.group.Idle(yes); err != nil {
			h.Log.Debug("cannot change the CPU share of the control group for guests", "err", err)
		}
	}
	if h.idle.Store(yes); !yes {
		h.weighAll()
	}
	h.mu.Lock()
	var pids []int
	for _, t := range h.guests {
		pids = append(pids, t.Guest.PID)
	}
	h.mu.Unlock()
	for _, pid := range pids {
		if err := kern.IdleProcess(pid, yes); err != nil && !kern.IsGone(err) {
			h.Log.Debug("cannot change the scheduling policy of a guest", "pid", pid, "err", err)
		}
	}
}
