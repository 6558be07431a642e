package node

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"mosix/balancer"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/node/home"
	"mosix/node/sampler"
)

// The current load of this node. The last sample is not enough: during a build, many processes
// start and end within one period.

// present counts the tasks that are ready to run.
type present struct {
	own, guests float64
	others      float64 // ready tasks of processes that the sampler does not list
}

// processOf returns the full ID of a sampled process, with this node as its home.
func (n *Node) processOf(x sampler.Process) id.Process {
	return id.Process{Home: n.name, PID: id.HomePID(x.PID), Start: x.Start}
}

// computes reports whether a thread of process pid is runnable now. The sample can be stale: a
// parent that has just started its workers was busy in the last period, but now waits.
func computes(pid int) bool {
	tids, _ := procfs.Default.Tasks(pid)
	return slices.ContainsFunc(tids, func(tid int) bool {
		st, err := procfs.Default.TaskStat(pid, tid)
		return err == nil && st.State == 'R'
	})
}

// recount corrects the last sample for the processes that started, ended, arrived or left after it.
// It passes the total to b.agent.
func (b *balance) recount() (c present) {
	n := b.n
	b.mu.Lock()
	recent := 2 * b.snap.Period
	maps.DeleteFunc(b.begun, func(_ id.Process, at time.Time) bool { return time.Since(at) > recent })
	ready := map[id.Process]float64{}
	for p := range b.begun {
		ready[p] = 1
	}
	for _, x := range b.fresh {
		ready[n.processOf(x)] = 1
	}
	c.others = b.snap.Ready
	measured, young := map[int]float64{}, map[int]bool{}
	for _, x := range slices.Concat(b.snap.Processes, b.snap.Young) {
		ready[n.processOf(x)], measured[x.PID] = max(ready[n.processOf(x)], x.ReadyTasks), x.ReadyTasks
		young[x.PID] = x.Young
		c.others -= x.ReadyTasks
	}
	var unseen []sampler.Process // newborn processes that the nursery does not count
	for _, x := range b.snap.Newborn {
		if p := n.processOf(x); ready[p] > 0 || b.agent.IsLeaving(p) {
			c.others -= x.ReadyTasks
		} else {
			unseen = append(unseen, x)
		}
	}
	maps.DeleteFunc(ready, func(p id.Process, tasks float64) bool { return tasks == 0 || b.agent.IsLeaving(p) })
	b.mu.Unlock()
	for _, x := range unseen {
		if s, _ := n.home.State(n.processOf(x)); s.Where != "" {
			c.others -= x.ReadyTasks
		}
	}
	guests := map[int]bool{}
	for _, t := range n.host.Guests() {
		tasks := measured[t.Guest.PID]
		if guests[t.Guest.PID] = true; time.Since(t.Came) < recent {
			tasks = max(tasks, 1)
		}
		c.guests += tasks
	}
	for p, tasks := range ready {
		if s, _ := n.home.State(p); !guests[int(p.PID)] && s.Where == "" && !s.Moving && home.IsAlive(p) && (!young[int(p.PID)] || computes(int(p.PID))) {
			c.own += tasks
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.agent.Count(c.own + c.guests + max(c.others, 0))
	return c
}

// With guest_nice, guests get only the CPU time that the node's own processes do not use.

// spare returns the part of this node's processor time that guests can get, from 0 to 1.
func (b *balance) spare(c present) float64 {
	if b.n.conf.GuestNice == 0 {
		return 1
	}
	cpus, _ := b.capacity()
	weight := math.Pow(1.25, -float64(b.n.conf.GuestNice))
	return max(1-c.own/math.Ceil(cpus), weight/(1+weight))
}

// tooLittleFor returns a reason if this node's own processes would make the offered guest slower
// here than on its current node. Otherwise it returns "".
func (b *balance) tooLittleFor(o balancer.Offer, c present) string {
	cpus, speed := b.capacity()
	spare := b.spare(c)
	if o.Process.Home == b.n.name || o.Relief || c.own < 0.5 || spare == 1 || spare > starving && (c.guests+1)/(spare*cpus*speed) < o.Load {
		return ""
	}
	return fmt.Sprintf("the own processes of %s leave guests only %.0f%% of its processor time (guest_nice)", b.n.name, 100*spare)
}

// Guests are starving if their share of the CPU time is at most the constant starving. They are
// sent home when this has lasted for starvingTime.
const (
	starving     = 0.1
	starvingTime = 5 * time.Second
)

// releaseStarving sends starving guests home. Their home may find a better node. Only decide calls
// it.
func (b *balance) releaseStarving(c present) {
	if _, manual := b.policy.(balancer.None); manual || c.guests < 0.5 || b.spare(c) > starving {
		b.fed = time.Now()
	}
	if time.Since(b.fed) < starvingTime {
		return
	}
	b.fed = time.Now()
	for _, t := range b.n.host.Guests() {
		p := t.Guest.Process
		if t.Relief || !computes(t.Guest.PID) {
			continue
		}
		b.n.event(api.Event{Kind: api.EventOwner, PID: p.PID, Text: fmt.Sprintf("%v goes home: the own processes of %s use all its processors", p, b.n.name)})
		b.n.spawn(func() { b.n.passOn(b.n.ctx, balancer.Move{Process: p, To: p.Home}) })
	}
}
