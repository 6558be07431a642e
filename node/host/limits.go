package host

import (
	"fmt"
	"slices"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/node/sampler"
)

// Limits for guests. They apply to all guests together, to the guests of one home, and to the
// guests of one user of one home.

// takes is the resource usage of a group of guests.
type takes struct {
	guests int
	bytes  uint64
	ready  float64 // average number of runnable tasks
}

func (t *takes) add(bytes uint64, ready float64) {
	t.guests++
	t.bytes += bytes
	t.ready += max(ready, 1) // at least 1: a guest that sleeps now may compute later
}

// over returns which limit the group exceeds, or "". The last argument names the group in the text.
func (t takes) over(l config.Limits, whose string) string {
	switch {
	case l.Most > 0 && t.guests > l.Most:
		return fmt.Sprintf("%s may number at most %d", whose, l.Most)
	case l.Memory > 0 && t.bytes > uint64(l.Memory):
		return fmt.Sprintf("%s may have %d MiB of memory, and would have %d", whose, l.Memory>>20, t.bytes>>20)
	case l.CPUs > 0 && t.ready > l.CPUs:
		return fmt.Sprintf("%s may keep %g processors busy, and would want %.1f", whose, l.CPUs, t.ready)
	}
	return ""
}

// Newcomers are processes of one home that want to come together.
type Newcomers struct {
	Home  id.Node
	UID   uint32
	Known bool // UID is known
	Count int
	Bytes uint64
	Ready float64 // average number of runnable tasks
}

// Crowded returns the limit that this node's guests would exceed together with the newcomers c, or
// "". busy lists the processes that compute on this node.
func (h *Host) Crowded(c Newcomers, busy []sampler.Process) string {
	l := h.Limits()
	if l == (config.Guests{}) {
		return ""
	}
	tasks, resident := map[int]float64{}, map[int]uint64{}
	for _, p := range busy {
		tasks[p.PID], resident[p.PID] = p.ReadyTasks, p.RSS
	}
	var all, home, user takes
	for _, t := range h.Guests() {
		bytes, ok := resident[t.Guest.PID]
		if !ok {
			bytes = rss(t.Guest.PID)
		}
		ready := tasks[t.Guest.PID]
		all.add(bytes, ready)
		if t.Guest.Process.Home != c.Home {
			continue
		}
		home.add(bytes, ready)
		if t.uid == c.UID {
			user.add(bytes, ready)
		}
	}
	for i := range max(c.Count, 1) {
		bytes, ready := uint64(0), 0.0
		if i == 0 {
			bytes, ready = c.Bytes, c.Ready
		}
		for _, t := range []*takes{&all, &home, &user} {
			t.add(bytes, ready)
		}
	}
	if why := all.over(l.Limits, "guests"); why != "" {
		return why
	}
	if why := home.over(l.Home, "guests from "+string(c.Home)); why != "" || !c.Known {
		return why
	}
	return user.over(l.User, fmt.Sprintf("guests of user %d of %s", c.UID, c.Home))
}

// LimitGroup gives the kernel new limits for all guests together, if the Host has made their group.
func (h *Host) LimitGroup(l config.Limits) error {
	if h.group == nil {
		return nil
	}
	return h.group.Limit(l.CPUs, uint64(l.Memory))
}

const limitLooks = time.Second

// KeepLimits sends guests home that exceed a memory limit. The kernel knows only the limit for all
// guests together (memory.high), and throttles them above it.
func (h *Host) KeepLimits() {
	reported := ""
	for h.Tick.Sleep(h.Context, limitLooks) {
		l := h.Limits()
		if l.Memory == 0 && l.Home.Memory == 0 && l.User.Memory == 0 {
			continue
		}
		var all []resident
		for _, t := range h.Guests() {
			all = append(all, resident{t, t.Guest.Process.Home, t.uid, rss(t.Guest.PID)})
		}
		r, why := tooLarge(all, l)
		if why == "" {
			continue
		}
		err := r.t.RetrySendHome(h.Context, api.CauseOwner)
		text := fmt.Sprintf("%v goes home: %s", r.t.Guest.Process, why)
		if err != nil {
			text = fmt.Sprintf("%v must go home and cannot: %s: %v", r.t.Guest.Process, why, err)
		}
		// The move of a guest that cannot go home is retried each second. Report the failure only
		// once.
		failed := fmt.Sprint(r.t.Guest.Process, err)
		if err == nil || failed != reported {
			h.Event(api.Event{Kind: api.EventOwner, PID: r.t.Guest.Process.PID, Text: text})
		}
		reported = failed
	}
}

// resident is a guest with its memory.
type resident struct {
	t     *Tenant
	home  id.Node
	uid   uint32
	bytes uint64
}

// tooLarge returns the guest that must leave because a memory limit is exceeded. It picks the
// smallest guest that frees enough memory, or else the largest guest. why is "" if no limit is
// exceeded.
func tooLarge(all []resident, l config.Guests) (r resident, why string) {
	type owner struct {
		home id.Node
		uid  uint32
	}
	homes, users := map[id.Node][]resident{}, map[owner][]resident{}
	for _, r := range all {
		homes[r.home] = append(homes[r.home], r)
		users[owner{r.home, r.uid}] = append(users[owner{r.home, r.uid}], r)
	}
	over := func(some []resident, limit config.Bytes, whose string) bool {
		var sum uint64
		for _, r := range some {
			sum += r.bytes
		}
		if limit == 0 || sum <= uint64(limit) {
			return false
		}
		slices.SortFunc(some, func(a, b resident) int { return int(int64(a.bytes) - int64(b.bytes)) })
		i := slices.IndexFunc(some, func(r resident) bool { return r.bytes >= sum-uint64(limit) })
		if i < 0 {
			i = len(some) - 1
		}
		r, why = some[i], fmt.Sprintf("%s have %d MiB of memory, and may have %d", whose, sum>>20, limit>>20)
		return true
	}
	for o, some := range users {
		if over(some, l.User.Memory, fmt.Sprintf("guests of user %d of %s", o.uid, o.home)) {
			return r, why
		}
	}
	for home, some := range homes {
		if over(some, l.Home.Memory, "guests from "+string(home)) {
			return r, why
		}
	}
	over(slices.Clone(all), l.Memory, "guests")
	return r, why
}

// rss returns the memory of a process in bytes, with its part of swap space, or 0 if it has ended.
func rss(pid int) uint64 {
	st, err := procfs.Default.Status(pid)
	if err != nil {
		return 0
	}
	return st.VMRSSBytes + st.VMSwapBytes
}
