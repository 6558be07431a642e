package membership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/node/api"
	"mosix/node/control"
)

// A node leaves its cluster: it is emptied, and then a node that can admit machines removes it.
// mosixctl stops the agent afterwards, and deletes the keys.

const (
	opLeave = "leave" // asks for the removal of the sender; answered with a leaveAnswer

	releaseTime = recertifyTime + 20*time.Second // how long a node waits for that answer
)

type leaveAnswer struct {
	Op      string      `json:"op"` // opLeave; release 0.5 demands it
	Removed api.Removed `json:"removed"`
	Error   string      `json:"error,omitempty"`
}

// Leave implements control.Membership.
func (k *Clerk) Leave(ctx context.Context, _ control.Asker, req api.LeaveRequest) (out api.Departure, err error) {
	if err := k.needed(); err != nil && !req.Force {
		return out, err
	}
	moved, err := k.agent.Vacate(ctx, func() (err error) {
		out, err = k.leave(k.ctx, req.Force)
		return err
	})
	if err != nil {
		return out, fmt.Errorf("%s stays in the cluster: %w", k.name, err)
	}
	out.Moved = moved
	k.log.Info("this node leaves the cluster", "moved", moved, "others_told", out.Told)
	return out, nil
}

// needed returns an error if the cluster cannot admit machines and renew certificates without this
// node. A node that is off does not count, because it may never return.
func (k *Clerk) needed() error {
	_, err := identity.LoadAuthority(k.dir)
	_, promoted := k.ident.Warrant()
	first := err == nil
	if !first && !promoted || !k.ident.RemovedAt(k.ident.Name(), k.ident.Current().Serial).IsZero() {
		return nil
	}
	others := k.admitters()
	if slices.ContainsFunc(others, func(m peer.Member) bool { return m.HasAuthority || m.Lasting }) {
		return nil
	}
	advice := "Start the first machine or another promoted node"
	switch {
	case len(others) > 0:
		advice = fmt.Sprintf("The right of %s may end within a year, because it comes from an earlier release. Update mosix there and on the first machine", others[0].Name)
	case first:
		advice = "Let another node take over first: sudo mosixctl cluster promote NODE"
	}
	return fmt.Errorf("%s stays in the cluster: no other running node can go on admitting machines and renewing certificates.\n%s\n"+
		"With --force it leaves, and all certificates may end within a year", k.ident.Name(), advice)
}

// leave has this node removed from the cluster, if a node can be found that signs the removal. Unless
// force is set, it fails if other machines would lose their certificates.
func (k *Clerk) leave(ctx context.Context, force bool) (api.Departure, error) {
	d := api.Departure{Removed: api.Removed{Node: k.ident.Name()}}
	if _, promoted := k.ident.Warrant(); !promoted && k.ident.Removed(k.ident.Current()) != nil {
		d.Told = true
		return d, nil
	}
	for _, m := range k.admitters() {
		var got leaveAnswer
		limited, cancel := context.WithTimeout(ctx, releaseTime)
		err := k.agent.Ask(limited, m.Name, Request{Op: opLeave, Force: force}, &got)
		cancel()
		switch {
		case err == nil && got.Error == "":
			return api.Departure{Removed: got.Removed, Told: true}, nil
		case len(got.Removed.MustJoin) > 0 && !force:
			return d, fmt.Errorf("it has signed the certificates of %q, which are off. "+
				"Start them. With --force it leaves, and they must join again", got.Removed.MustJoin)
		}
		k.log.Warn("another node has not removed this one", "node", m.Name, "err", err, "answer", got.Error)
	}
	// A promoted node does not remove itself: that would revoke the certificates that it has signed.
	a, err := identity.LoadAuthority(k.dir)
	if err == nil && slices.ContainsFunc(k.peer.Members(), func(m peer.Member) bool { return !m.Self && m.State == peer.Alive }) {
		d.Told = k.peer.Remove(a.Remove(d.Node, k.ident.Cert.Key, time.Now().Add(removalTime)).Encode()) == nil
	}
	return d, nil
}

// release removes a node at its own request.
func (k *Clerk) release(ctx context.Context, node id.Node, force bool) leaveAnswer {
	// A machine that leaves takes the authority's key out of use.
	r, err := k.remove(ctx, api.RemoveRequest{Node: node, KeyDestroyed: true}, force)
	out := leaveAnswer{Op: opLeave, Removed: r}
	if err != nil {
		out.Error = err.Error()
	}
	return out
}
