package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"mosix/balancer"
	"mosix/balancer/leave"
	"mosix/internal/cgroup"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/internal/require"
	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/node/home"
	"mosix/node/locks"
	"mosix/node/rules"
)

// This file collects the facts for leave.MayLeave.

// permits judges whether a process of this home may leave, and for which nodes.
type permits struct {
	*base
	home     *home.Home
	groups   *cgroup.Scope
	locks    *locks.Table
	rules    *rules.Book
	presence *presence
	targets  *targets

	nodeFacts func([]balancer.Node) map[id.Node]require.Node // census.cachedFacts
}

// orders returns the facts about a process of this home that need no rules, and so take no time.
func (pm *permits) orders(p id.Process, way leave.Way) leave.Facts {
	s, _ := pm.home.State(p)
	lock, called := pm.locks.Of(p), time.Until(s.LockedUntil)
	stay, halting := pm.presence.keepsProcesses()
	return leave.Facts{Way: way, PID: p.PID, Locked: lock.Locked(), LockedBy: lock.LockedBy.PID, ByRun: lock.Run,
		Called: called > 0, CalledFor: called, Watched: pm.home.IsWatched(p), Stay: stay, Halting: halting}
}

// mayLeave judges a move of a process of this home, whose rules are r. v is nil for a move that was
// already decided. That move has its place under the limit of a rule: two that counted each other
// would both give up.
func (pm *permits) mayLeave(p id.Process, way leave.Way, r rules.Ruling, v *balancer.View) leave.Verdict {
	var away func() []id.Process
	if v != nil {
		away = func() []id.Process { return pm.awayOrLeaving(v) }
	}
	f := pm.orders(p, way)
	f.Admin, f.User = r.Facts(away)
	return leave.MayLeave(f)
}

// awayOrLeaving lists the processes of this home that count for the limit of a rule.
func (pm *permits) awayOrLeaving(v *balancer.View) (all []id.Process) {
	for _, s := range pm.home.All() {
		if s.Where != "" || s.Moving {
			all = append(all, s.Process)
		}
	}
	for _, x := range v.Attempts {
		if x.Outcome == balancer.Pending && x.Process.Home == pm.name && !slices.Contains(all, x.Process) {
			all = append(all, x.Process)
		}
	}
	return all
}

// barred returns the nodes of v that the rules r or their processors exclude for process p, and why. It uses the
// cached facts about nodes.
func (pm *permits) barred(p id.Process, r rules.Ruling, v *balancer.View) map[id.Node]string {
	barred := pm.targets.unsuited(p, v.Nodes)
	maps.Copy(barred, r.Barred(v.Nodes, "", func() map[id.Node]require.Node { return pm.nodeFacts(v.Nodes) }))
	return barred
}

// judge returns the nodes of v to which a process of this home may not move, and what keeps it from all.
func (pm *permits) judge(p id.Process, way leave.Way, v *balancer.View) (map[id.Node]string, leave.Verdict) {
	r := pm.rules.For(p)
	return pm.barred(p, r, v), pm.mayLeave(p, way, r, v)
}

// barredFrom returns why a process of this home may not move to a node, or "". It waits for the
// present rules of its user.
func (pm *permits) barredFrom(ctx context.Context, p id.Process, way leave.Way, to id.Node) string {
	pm.rules.Await(ctx, p, rules.Patience)
	barred, verdict := pm.judge(p, way, &balancer.View{Nodes: []balancer.Node{{Name: to}}})
	return cmp.Or(verdict.Why(), barred[to])
}

// recheck judges a move that was already decided. It does not wait for the rules of users.
func (pm *permits) recheck(p id.Process, way leave.Way) leave.Verdict {
	return pm.mayLeave(p, way, pm.rules.For(p), nil)
}

// stillMayLeave repeats a decision of the balancer, which may rest on older rules of the user.
func (pm *permits) stillMayLeave(ctx context.Context, p id.Process) bool {
	pm.rules.Await(ctx, p, rules.Patience)
	return pm.recheck(p, leave.Out).Yes()
}

// veto returns a function for home.Order.Veto. Between the decision and the move, a process can execute
// another program, and its user can lock it or say stay. The reasons in overruled do not count.
func (pm *permits) veto(way leave.Way, overruled leave.Verdict) func(id.Process) image.Refusals {
	return func(p id.Process) image.Refusals {
		v := pm.recheck(p, way).Beyond(overruled)
		switch {
		case v.Yes():
			return nil
		case v[0].Kind == leave.AdminNever:
			return keptBecause("a rule of the administrator keeps it here")
		}
		return keptBecause(v.Why())
	}
}

func keptBecause(why string) image.Refusals {
	return image.Refusals{{What: api.RefusalKept, Why: "The process stays: " + why + "."}}
}

// isKept reports whether a lock, a rule or its user keeps a process at home.
func (b *balance) isKept(p id.Process) bool {
	v := b.nodes()
	return b.permits.mayLeave(p, leave.Out, b.rules.For(p), &v).ByLockOrRule()
}

// held returns why the balancer does not move a process of this home that is able to move.
func (b *balance) held(p id.Process) image.Refusals {
	way := leave.Out
	if s, _ := b.home.State(p); s.Where != "" {
		way = leave.Back
	}
	v := b.nodes()
	barred, verdict := b.permits.judge(p, way, &v)
	why := verdict.Refusals()
	var no []string
	for _, x := range v.Nodes {
		if x.Unfit != "" {
			continue
		}
		if barred[x.Name] == "" {
			return why
		}
		no = append(no, fmt.Sprintf("%s: %s", x.Name, barred[x.Name]))
	}
	if len(no) > 0 {
		why = append(why, image.Refusal{What: "no-node-fits", Why: "No other node that takes guests may run it: " + strings.Join(no, "; ") + "."})
	}
	return why
}

func (pm *permits) isLocked(p id.Process) bool { return pm.locks.Of(p).Locked() }

// watchLocks keeps the saved locks up to date, until the agent ends.
func (pm *permits) watchLocks() {
	for failed := false; pm.ctx.Err() == nil; {
		select {
		case <-pm.ctx.Done():
		case <-pm.tick.After(time.Second):
		}
		err := pm.locks.Sweep()
		if err != nil && !failed {
			pm.log.Error("cannot save the locks of processes", "err", err)
		}
		failed = err != nil
	}
}

// followReaders lets home notice the watchdogs of the processes that could leave soon.
func (b *balance) followReaders() {
	b.mu.Lock()
	sampled := slices.Concat(b.snap.Processes, b.snap.Young, b.snap.Newborn)
	b.mu.Unlock()
	var busy []id.Process
	for _, x := range b.natives(sampled) {
		busy = append(busy, b.processOf(x))
	}
	b.home.FollowReaders(busy)
}

// gather returns the facts about a process.
func (pm *permits) gather(pid int) (eligible.Facts, error) {
	return eligible.Gather(procfs.Default, pid, eligible.Options{Recent: true, Groups: pm.groups})
}

// glance is a quicker gather for the balancer. A move judges the process again.
func (pm *permits) glance(pid int) (eligible.Facts, error) {
	return eligible.Gather(procfs.Default, pid, eligible.Options{Glance: true, Recent: true, Groups: pm.groups})
}

// balancerFor returns the rights with which the balancer moves the process of f.
func (pm *permits) balancerFor(f eligible.Facts) eligible.Asker {
	if pm.current().MoveContainerRoot && f.IsContainedRoot() {
		return eligible.Asker{Root: true, AllowPrivileged: true}
	}
	return eligible.OwnerOf(f)
}
