package node

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/balancer/load"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/node/gains"
	"mosix/node/home"
	"mosix/node/sampler"
)

// The current load of this node. The last sample is not enough: during a build, many processes
// start and end within one period.

// computes reports whether a thread of process pid is runnable now. The sample can be stale: a
// parent that has just started its workers was busy in the last period, but now waits.
func computes(pid int) bool {
	tids, _ := procfs.Default.Tasks(pid)
	return slices.ContainsFunc(tids, func(tid int) bool {
		st, err := procfs.Default.TaskStat(pid, tid)
		return err == nil && st.State == 'R'
	})
}

// isNative reports whether p lives, and is neither a guest nor a keeper. The host lists those only after their arrival.
func isNative(p id.Process) bool {
	return procfs.Default.Role(int(p.PID)) == procfs.Native && home.IsAlive(p)
}

// recount corrects the last sample for the processes that started, ended, arrived or left after it.
// It passes the total to b.agent.
func (b *balance) recount() (c agent.Present) {
	b.mu.Lock()
	recent := 2 * b.periodLocked()
	maps.DeleteFunc(b.begun, func(_ id.Process, at time.Time) bool { return time.Since(at) > recent })
	ready := map[id.Process]float64{}
	for p := range b.begun {
		ready[p] = 1
	}
	for _, x := range b.fresh {
		ready[b.processOf(x)] = 1
	}
	others := b.snap.Ready // ready tasks of processes that the sampler does not list
	measured, young := map[int]float64{}, map[int]bool{}
	for _, x := range slices.Concat(b.snap.Processes, b.snap.Young) {
		ready[b.processOf(x)], measured[x.PID] = max(ready[b.processOf(x)], x.ReadyTasks), x.ReadyTasks
		young[x.PID] = x.Young
		others -= x.ReadyTasks
	}
	var unseen []sampler.Process // newborn processes that the nursery does not count
	for _, x := range b.snap.Newborn {
		if p := b.processOf(x); ready[p] > 0 || b.agent.IsLeaving(p) {
			others -= x.ReadyTasks
		} else {
			unseen = append(unseen, x)
		}
	}
	maps.DeleteFunc(ready, func(p id.Process, tasks float64) bool { return tasks == 0 || b.agent.IsLeaving(p) })
	b.mu.Unlock()
	for _, x := range unseen {
		if s, _ := b.home.State(b.processOf(x)); s.Where != "" {
			others -= x.ReadyTasks
		}
	}
	guests := map[int]bool{}
	for _, t := range b.host.Guests() {
		tasks := measured[t.Guest.PID]
		if guests[t.Guest.PID] = true; time.Since(t.Came) < recent {
			tasks = max(tasks, 1)
		}
		c.Guests += tasks
	}
	for p, tasks := range ready {
		if s, _ := b.home.State(p); !guests[int(p.PID)] && s.Where == "" && !s.Moving && isNative(p) && (!young[int(p.PID)] || computes(int(p.PID))) {
			c.Own += tasks
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.agent.Count(c.Own + c.Guests + max(others, 0))
	return c
}

// releaseStarving sends the guests home that get too little CPU time here.
func (b *balance) releaseStarving(c agent.Present) {
	b.mu.Lock()
	starve := b.agent.Starve(c, now())
	b.mu.Unlock()
	if !starve {
		return
	}
	for _, t := range b.host.Guests() {
		p := t.Guest.Process
		if t.Relief || !computes(t.Guest.PID) {
			continue
		}
		b.event(api.Event{Kind: api.EventOwner, PID: p.PID, Text: fmt.Sprintf("%v goes home: the own processes of %s use all its processors", p, b.name)})
		b.spawn(func() { b.passOn(b.ctx, balancer.Move{Process: p, To: p.Home, Must: true}) })
	}
}

// ownLoad returns the last sample without the guests.
func (b *balance) ownLoad() (h gains.Home, speed float64, own []load.Process) {
	b.mu.Lock()
	defer b.mu.Unlock()
	h, speed = gains.Home{CPUs: b.snap.CPUs, Ready: b.snap.Ready}, b.snap.Speed
	for _, p := range b.snap.Processes {
		if _, guest := b.guests[p.PID]; guest {
			h.Ready = max(h.Ready-p.ReadyTasks, 0)
		} else {
			own = append(own, p)
		}
	}
	return h, speed, own
}

// wholeLoad returns the ready tasks and the processors of the last sample.
func (b *balance) wholeLoad() (ready, cpus float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.snap.Ready, b.snap.CPUs
}
