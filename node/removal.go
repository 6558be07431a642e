package node

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/admission"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/node/api"
	"mosix/node/control"
)

// Removal of nodes from the cluster. Other nodes refuse a removed node at once. For removalGrace
// they still allow the connections that processes need to go home.

const removalGrace = time.Minute

// Remove implements control.Backend.
func (n *Node) Remove(_ context.Context, _ control.Asker, req api.RemoveRequest) (api.Removed, error) {
	if req.Node == n.name {
		return api.Removed{}, fmt.Errorf("%w: this is %s itself; run this on another node that can admit machines", control.ErrInvalid, n.name)
	}
	a, err := identity.Deputy(n.conf.StateDir)
	if err != nil {
		return api.Removed{}, n.cannotAdmit(err)
	}
	var key ed25519.PublicKey
	until, found := time.Now().Add(2*admission.Validity), false // a disconnected node may still renew the removed node's certificate
	for _, m := range n.peer.Members() {
		if m.Name == req.Node {
			found, key = true, m.Cert.Key
			if m.Expires.After(until) {
				until = m.Expires
			}
		}
	}
	if !found && !req.Unseen {
		return api.Removed{}, fmt.Errorf("this node does not know %q: %w. If it has been off for long, add --unseen", req.Node, control.ErrNoNode)
	}
	if err := identity.CheckName(req.Node); err != nil {
		return api.Removed{}, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	if why := mayHaveAuthority(req.Node, n.peer.Members()); why != "" && !req.KeyDestroyed {
		return api.Removed{}, fmt.Errorf("%s was not removed: %s. With that key a machine can admit itself again. "+
			"Move %s off that machine first. If the key there is destroyed, add --key-destroyed. "+
			"If you no longer control the machine, make a new cluster", req.Node, why, identity.AuthorityKeyFile)
	}
	for _, r := range a.Confirm(n.ident, key) {
		if err := n.peer.Remove(r.Encode()); err != nil {
			return api.Removed{}, err
		}
	}
	return api.Removed{Node: req.Node}, n.peer.Remove(a.Remove(req.Node, key, until).Encode())
}

// mayHaveAuthority returns why a node may have the authority's key, or "". No removal revokes that key.
func mayHaveAuthority(node id.Node, members []peer.Member) string {
	i := slices.IndexFunc(members, func(m peer.Member) bool { return m.Name == node })
	switch {
	case i >= 0 && members[i].HasAuthority:
		return "it has the key of the cluster's authority"
	case i >= 0 && (members[i].HasWarrant || !members[i].Admits):
		return ""
	case slices.ContainsFunc(members, func(m peer.Member) bool { return m.HasAuthority }):
		return "" // another node is the first machine
	}
	return "it may have the key of the cluster's authority, because no other node reports that it has it"
}

// onRemoved is called when this node learns that a node was removed, which may be this node. It
// moves the affected processes home.
func (n *Node) onRemoved(r identity.Removal) {
	if err := n.book.Revoke(time.Unix(0, int64(r.Serial))); err != nil {
		n.log.Error("cannot revoke the tokens that a removed node may know", "node", r.Name, "err", err)
	}
	select {
	case <-n.joined:
	case <-n.ctx.Done():
		return
	}
	if n.removedAt(r.Name).IsZero() {
		return // the node was admitted again
	}
	text, node := fmt.Sprintf("%s was removed from the cluster", r.Name), r.Name
	if r.Name == n.name {
		text = n.removedWarning()
		node = "" // all processes go home
		n.log.Error(text)
	}
	n.event(api.Event{Kind: api.EventHost, To: r.Name, Text: text})
	ctx, cancel := context.WithTimeout(n.ctx, removalGrace)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { n.expel(ctx, api.CauseShutdown, node) })
	wg.Go(func() { n.bring(ctx, api.CauseShutdown, node) })
	wg.Wait()
	if r.Name != n.name {
		<-ctx.Done() // during removalGrace the removed node may still ask for results
		if !n.removedAt(r.Name).IsZero() {
			n.net.Drop(r.Name)
		}
	}
}

// removedWarning returns a warning if this node was removed from its cluster, otherwise "".
func (n *Node) removedWarning() string {
	at := n.ident.RemovedAt(n.name, n.ident.Current().Serial)
	if at.IsZero() {
		return ""
	}
	return fmt.Sprintf("This node was removed from the cluster on %s. To add it again, run here: sudo mosixctl cluster join --replace TOKEN", at.Format(time.DateTime))
}

// removedAt returns when node x was removed. It returns the zero time if x was never removed or was
// admitted again.
func (n *Node) removedAt(x id.Node) time.Time {
	var serial uint64
	select {
	case <-n.joined:
		for _, m := range n.peer.Members() {
			if m.Name == x {
				serial = m.Cert.Serial
			}
		}
	default:
	}
	return n.ident.RemovedAt(x, serial)
}

// inGrace reports whether node x is a member, or was removed less than removalGrace ago.
func (n *Node) inGrace(x id.Node) bool {
	at := n.removedAt(x)
	return at.IsZero() || time.Since(at) < removalGrace
}

// cannotAdmit explains an error of identity.Deputy.
func (n *Node) cannotAdmit(err error) error {
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%s cannot admit or remove machines. Run this on a node that can: mosixctl cluster nodes shows them. "+
		"If the authority is on a machine that is not a node, use mosixctl cluster admit there", n.name)
}
