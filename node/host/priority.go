package host

import (
	"mosix/internal/cgroup"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/wire"
)

// The kernel divides CPU time first between control groups, and then between the threads of each
// group. So guest_nice sets the weight of the group of all guests. The nice value of a guest sets
// the weight of its own group.

// weigh sets the CPU weight of the control groups dirs to the weight that corresponds to nice.
func (h *Host) weigh(dirs []string, nice int) {
	for _, dir := range dirs {
		if err := (cgroup.Dir{Path: dir}).Weigh(nice); err != nil {
			h.Log.Warn("cannot set the CPU weight of guests", "cgroup", dir, "err", err)
		}
	}
}

// weighAll applies guest_nice. If guest_nice is 0, control groups named in the configuration keep
// their weight.
func (h *Host) weighAll() {
	if h.Nice > 0 || h.group != nil {
		h.weigh(h.Cgroup, h.Nice)
	}
}

// followPriorities gives the threads of the guest the priorities that they have at home. Only the
// goroutine that reads the frames of home calls it.
func (t *Tenant) followPriorities(of map[id.HomePID]wire.Priority) {
	h, more := t.h, 0
	if len(h.Cgroup) == 0 {
		more = h.Nice
	}
	if h.idle.Load() || len(of) == 0 && more == 0 && !t.lowered {
		return
	}
	t.lowered = len(of) > 0
	for tid, host := range t.Guest.Threads() {
		p := kern.Priority(of[tid])
		p.Nice = min(max(p.Nice, 0), 19) + int32(more)
		if err := kern.SetPriority(host, p); err != nil && !kern.IsGone(err) {
			h.Log.Debug("cannot set the priority of a guest", "process", t.Guest.Process, "err", err)
		}
	}
	h.weigh(t.Guest.Den.Cgroups, int(of[t.Guest.Leader].Nice))
}
