package host

import (
	"mosix/internal/cgroup"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/wire"
)

// The kernel shares processors first between control groups, and then between the threads of each. So
// guest_nice is the weight of the group of all guests, and the nice value of a guest that of its own group.

// weigh gives control groups the weight of a nice value.
func (h *Host) weigh(dirs []string, nice int) {
	for _, dir := range dirs {
		if err := (cgroup.Dir{Path: dir}).Weigh(nice); err != nil {
			h.Log.Warn("cannot set the CPU weight of guests", "cgroup", dir, "err", err)
		}
	}
}

// weighAll applies guest_nice. With 0, control groups that the configuration names keep their weight.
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
	if t.parent == nil { // its children share its group
		h.weigh(t.Guest.Den.Cgroups, int(of[t.Guest.Process.PID].Nice))
	}
}
