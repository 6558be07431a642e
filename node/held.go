package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/gossip"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/power"
	"mosix/node/api"
	"mosix/node/control"
)

// Explain implements control.Backend.
func (n *Node) Explain(ctx context.Context, asker control.Asker, pid id.HomePID, home id.Node) (control.Explanation, error) {
	if strings.EqualFold(string(home), string(n.name)) {
		home = ""
	}
	e, err := n.explain(ctx, asker, pid, home)
	if err != nil {
		return e, err
	}
	if p, err := n.locate(pid); err == nil {
		n.awaitUser(ctx, p, rulesPatience)
		held := n.held(p)
		e.Unfit = slices.Concat(held, e.Unfit) // why-not shows only the first reasons
		e.Candidate = e.Candidate && len(held) == 0
		n.explainSaving(ctx, asker, &e)
	}
	return e, nil
}

// held returns why the balancer does not move a process of this home that is able to move. The
// reasons are locks, mosixctl stay, rules, and --select conditions.
func (n *Node) held(p id.Process) (why image.Refusals) {
	add := func(what, text string, args ...any) {
		why = append(why, image.Refusal{What: what, Why: fmt.Sprintf(text, args...)})
	}
	n.mu.Lock()
	stay := n.own.Stay
	n.mu.Unlock()
	s, _ := n.home.State(p)
	away := s.Where != ""
	order := n.locks.Of(p)
	switch by := order.LockedBy; {
	case order.Run:
		add("locked", "It is locked, because mosixctl run --stay has started it or an ancestor; mosixctl unlock %d ends that.", p.PID)
	case by == p:
		add("locked", "It is locked; mosixctl unlock %d ends that.", p.PID)
	case by.PID != 0:
		add("locked", "It is locked, because it descends from the locked process %d; mosixctl unlock %d ends that.", by.PID, p.PID)
	}
	if time.Now().Before(s.LockedUntil) {
		add("came-home", "It came home for a system call, and stays for another %.0f s.", time.Until(s.LockedUntil).Seconds())
	}
	if stay && !away {
		add("stay", "This node's processes stay here; mosixctl nostay ends that.")
	}
	v := n.balance.view()
	barred, stays := n.barred(&v, p)
	own := n.userRefusal(n.willOf(userOf(p)), p, namesOf(p))
	if stays != "" && stays != own.Why && !away {
		add("rule", "%s.", stays)
	}
	if own.What != "" && !away {
		own.Why = strings.ToUpper(own.Why[:1]) + own.Why[1:] + "."
		why = append(why, own)
	}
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
		add("no-node-fits", "No other node that takes guests may run it: %s.", strings.Join(no, "; "))
	}
	return why
}

// isKept reports whether a lock, a rule or its user keeps a process at home.
func (n *Node) isKept(p id.Process) bool {
	return slices.ContainsFunc(n.held(p), func(r image.Refusal) bool {
		return r.What == "locked" || r.What == "rule" || r.What == "not-offered" || strings.HasPrefix(r.What, "user-")
	})
}

// More bits of gossip.Entry.Caps, between agent.NoGuests and agent.Protects. Their meaning must not
// change. An older agent neither sets nor reads them.
const (
	capBlocked = 2 << iota // mosixctl block: the node takes no guests
	capStays               // mosixctl stay: the node's processes stay at home
	capOwner               // the node's owner is at the machine
	capBattery             // the machine runs on battery
	capAsleep              // the machine sleeps, or is about to
)

// Bits of gossip.Entry.Caps above agent.CopiesOnDisk, for a recess.
const (
	capOffHours = 1 << 9
	capPaused   = 1 << 10
	capOpens    = 32 // the bits from this one on hold the end of the recess, in Unix minutes
	minuteMS    = 60_000
)

// entry returns the load entry of this node for gossip.
func (n *Node) entry() gossip.Entry {
	e := n.balance.entry()
	n.mu.Lock()
	defer n.mu.Unlock()
	r := n.recessLocked()
	e.Caps |= uint64((r.until+minuteMS-1)/minuteMS) << capOpens
	for bit, set := range map[uint64]bool{capBlocked: n.own.Blocked, capStays: n.own.Stay, capOwner: n.own.present,
		capBattery: n.supply.battery, capAsleep: n.supply.halt == power.Sleep, capOffHours: r.what == api.OffHours, capPaused: r.what == api.Paused} {
		if set {
			e.Caps |= bit
		}
	}
	return e
}

// wishesOf decodes the bits of gossip.Entry.Caps for mosixctl status.
func wishesOf(caps uint64) api.NodeWishes {
	return api.NodeWishes{TakesNoGuests: caps&agent.NoGuests != 0, Blocked: caps&capBlocked != 0, Stay: caps&capStays != 0, OwnerPresent: caps&capOwner != 0,
		OnBattery: caps&capBattery != 0, Asleep: caps&capAsleep != 0, OffHours: caps&capOffHours != 0, Paused: caps&capPaused != 0,
		OpensUnixMS: int64(caps>>capOpens) * minuteMS}
}

// known converts the gossip entry of another node for the policy, and adds why it takes no guests.
func known(e *gossip.Entry, unfit string) balancer.Node {
	x := agent.Known(e, unfit)
	if why := wishesOf(e.Caps).WhyClosed(); x.Unfit == agent.Closed && len(why) > 0 {
		x.Unfit += " (" + strings.Join(why, ", ") + ")"
	}
	return x
}
