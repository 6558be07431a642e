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
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/power"
	"mosix/internal/require"
	"mosix/node/api"
	"mosix/node/rules"
)

// This file collects the facts for leave.MayLeave.

// orders returns the facts about a process of this home that need no rules, and so take no time.
func (n *Node) orders(p id.Process, way leave.Way) leave.Facts {
	s, _ := n.home.State(p)
	lock, called := n.locks.Of(p), time.Until(s.LockedUntil)
	n.mu.Lock()
	defer n.mu.Unlock()
	return leave.Facts{Way: way, PID: p.PID, Locked: lock.Locked(), LockedBy: lock.LockedBy.PID, ByRun: lock.Run,
		Called: called > 0, CalledFor: called, Stay: n.own.Stay, Halting: n.supply.halt != power.None}
}

// mayLeave judges a move of a process of this home, whose rules are r. v is nil for a move that was
// already decided. That move has its place under the limit of a rule: two that counted each other
// would both give up.
func (n *Node) mayLeave(p id.Process, way leave.Way, r rules.Ruling, v *balancer.View) leave.Verdict {
	var away func() []id.Process
	if v != nil {
		away = func() []id.Process { return n.awayOrLeaving(v) }
	}
	f := n.orders(p, way)
	f.Admin, f.User = r.Facts(away)
	return leave.MayLeave(f)
}

// awayOrLeaving lists the processes of this home that count for the limit of a rule.
func (n *Node) awayOrLeaving(v *balancer.View) (all []id.Process) {
	for _, s := range n.home.All() {
		if s.Where != "" || s.Moving {
			all = append(all, s.Process)
		}
	}
	for _, x := range v.Attempts {
		if x.Outcome == balancer.Pending && x.Process.Home == n.name && !slices.Contains(all, x.Process) {
			all = append(all, x.Process)
		}
	}
	return all
}

// barred returns the nodes of v that the rules r or their processors exclude for process p, and why. It uses the
// cached facts about nodes.
func (n *Node) barred(p id.Process, r rules.Ruling, v *balancer.View) map[id.Node]string {
	barred := n.unsuited(p, v.Nodes)
	maps.Copy(barred, r.Barred(v.Nodes, "", func() map[id.Node]require.Node { return n.cachedFacts(v.Nodes) }))
	return barred
}

// judge returns the nodes of v to which a process of this home may not move, and what keeps it from all.
func (n *Node) judge(p id.Process, way leave.Way, v *balancer.View) (map[id.Node]string, leave.Verdict) {
	r := n.rules.For(p)
	return n.barred(p, r, v), n.mayLeave(p, way, r, v)
}

// barredFrom returns why a process of this home may not move to a node, or "". It waits for the
// present rules of its user.
func (n *Node) barredFrom(ctx context.Context, p id.Process, way leave.Way, to id.Node) string {
	n.rules.Await(ctx, p, rules.Patience)
	barred, verdict := n.judge(p, way, &balancer.View{Nodes: []balancer.Node{{Name: to}}})
	return cmp.Or(verdict.Why(), barred[to])
}

// recheck judges a move that was already decided. It does not wait for the rules of users.
func (n *Node) recheck(p id.Process, way leave.Way) leave.Verdict {
	return n.mayLeave(p, way, n.rules.For(p), nil)
}

// stillMayLeave repeats a decision of the balancer, which may rest on older rules of the user.
func (n *Node) stillMayLeave(ctx context.Context, p id.Process) bool {
	n.rules.Await(ctx, p, rules.Patience)
	return n.recheck(p, leave.Out).Yes()
}

// veto returns a function for home.Order.Veto. Between the decision and the move, a process can execute
// another program, and its user can lock it or say stay. The reasons in overruled do not count.
func (n *Node) veto(way leave.Way, overruled leave.Verdict) func(id.Process) image.Refusals {
	return func(p id.Process) image.Refusals {
		v := n.recheck(p, way).Beyond(overruled)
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
func (n *Node) isKept(p id.Process) bool {
	v := n.balance.nodes()
	return n.mayLeave(p, leave.Out, n.rules.For(p), &v).ByLockOrRule()
}

// held returns why the balancer does not move a process of this home that is able to move.
func (n *Node) held(p id.Process) image.Refusals {
	way := leave.Out
	if s, _ := n.home.State(p); s.Where != "" {
		way = leave.Back
	}
	v := n.balance.nodes()
	barred, verdict := n.judge(p, way, &v)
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
