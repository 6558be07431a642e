package node

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"mosix/internal/admission"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/host"
	"mosix/node/membership"
	"mosix/node/records"
)

// This file gives package membership its access to processes and to other nodes.

func (n *Node) newClerk() *membership.Clerk {
	return membership.New(n.ctx, membership.Options{StateDir: n.conf.StateDir, Identity: n.cluster.ident, Tick: n.tick, Log: n.log,
		Roster: records.Load[admission.List](filepath.Join(n.conf.StateDir, admission.RosterFile), n.log),
		Agent: membership.Agent{Event: n.event, Status: n.commands.Status, Closing: n.presence.isClosing, Bound: n.evacuator.bound, Separate: n.evacuator.separate, Vacate: n.evacuator.vacate,
			// n.cluster.net does not exist yet: it needs the hooks of the clerk.
			Drop:     func(x id.Node) { n.cluster.net.Drop(x) },
			DoorPort: func() int { _, direct := n.cluster.net.Ports(); return direct },
			Ask: func(ctx context.Context, to id.Node, q membership.Request, answer any) error {
				return n.cluster.askFor(ctx, to, request{Op: q.Op, Warrant: q.Warrant, Certificate: q.Certificate, Force: q.Force}, answer, admission.MaxListBytes)
			}}})
}

// Membership implements control.Backend.
func (cs *commands) Membership() control.Membership { return cs.clerk }

// bound reports whether a process of this node runs on node x, or a guest from x runs here.
func (ev *evacuator) bound(x id.Node) bool {
	return ev.home.Away(x) > 0 || slices.ContainsFunc(ev.host.Guests(), func(t *host.Tenant) bool { return t.Guest.Process.Home == x })
}

// separate implements membership.Agent.Separate.
func (ev *evacuator) separate(ctx context.Context, x id.Node) {
	var wg sync.WaitGroup
	wg.Go(func() { ev.expel(ctx, api.CauseShutdown, x) })
	wg.Go(func() { ev.bring(ctx, api.CauseShutdown, x) })
	wg.Wait()
}

// vacate implements membership.Agent.Vacate.
func (ev *evacuator) vacate(ctx context.Context, then func() error) (moved int, err error) {
	ev.presence.addLeaving(1)
	moved, left := ev.empty(ctx)
	if err = cmp.Or(notEmpty(left, len(ev.host.Guests())+ev.home.Away("")), ctx.Err()); err == nil {
		err = then()
	}
	if err != nil {
		ev.presence.addLeaving(-1)
	}
	return moved, err
}

// notEmpty returns an error if count processes are still guests or away. left has the reasons.
func notEmpty(left []api.Left, count int) error {
	if count == 0 {
		return nil
	}
	const most = 5
	var why strings.Builder
	for _, x := range left[:min(most, len(left))] {
		fmt.Fprintf(&why, "\n  %d@%s: %s", x.PID, x.Home, x.Why)
	}
	return fmt.Errorf("not all processes could go home. mosixctl ps lists them; try again when they are at home or have ended%s", &why)
}
