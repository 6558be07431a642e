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
	return membership.New(n.ctx, membership.Options{StateDir: n.conf.StateDir, Identity: n.ident, Tick: n.tick, Log: n.log,
		Roster: records.Load[admission.List](filepath.Join(n.conf.StateDir, admission.RosterFile), n.log),
		Agent: membership.Agent{Event: n.event, Status: n.Status, Closing: n.isClosing, Bound: n.bound, Separate: n.separate, Vacate: n.vacate,
			// n.net does not exist yet: it needs the hooks of the clerk.
			Drop:     func(x id.Node) { n.net.Drop(x) },
			DoorPort: func() int { _, direct := n.net.Ports(); return direct },
			Ask: func(ctx context.Context, to id.Node, q membership.Request, answer any) error {
				return n.askFor(ctx, to, request{Op: q.Op, Warrant: q.Warrant, Certificate: q.Certificate, Force: q.Force}, answer, admission.MaxListBytes)
			}}})
}

// Membership implements control.Backend.
func (n *Node) Membership() control.Membership { return n.clerk }

// bound reports whether a process of this node runs on node x, or a guest from x runs here.
func (n *Node) bound(x id.Node) bool {
	return n.home.Away(x) > 0 || slices.ContainsFunc(n.host.Guests(), func(t *host.Tenant) bool { return t.Guest.Process.Home == x })
}

// separate implements membership.Agent.Separate.
func (n *Node) separate(ctx context.Context, x id.Node) {
	var wg sync.WaitGroup
	wg.Go(func() { n.expel(ctx, api.CauseShutdown, x) })
	wg.Go(func() { n.bring(ctx, api.CauseShutdown, x) })
	wg.Wait()
}

// vacate implements membership.Agent.Vacate.
func (n *Node) vacate(ctx context.Context, then func() error) (moved int, err error) {
	n.addLeaving(1)
	moved, left := n.empty(ctx)
	if err = cmp.Or(notEmpty(left, len(n.host.Guests())+n.home.Away("")), ctx.Err()); err == nil {
		err = then()
	}
	if err != nil {
		n.addLeaving(-1)
	}
	return moved, err
}

func (n *Node) addLeaving(requests int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.leaving += requests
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
