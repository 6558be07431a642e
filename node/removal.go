package node

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"mosix/internal/admission"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/node/api"
	"mosix/node/control"
)

// Nodes that were removed from the cluster. Other nodes refuse a removed node at once. Only for
// removalGrace they still connect with it, so that processes can go home.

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
	until, found := time.Now().Add(2*admission.Validity), false // a node that is cut off may still renew the certificate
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
	return api.Removed{Node: req.Node}, n.peer.Remove(a.Remove(req.Node, key, until).Encode())
}

// onRemoved is called when this node learns that a node was removed, perhaps itself. Processes go home.
func (n *Node) onRemoved(r identity.Removal) {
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
	wg.Go(func() { n.expel(ctx, api.CauseShutdown, tripsAtOnce, node) })
	wg.Go(func() { n.bring(ctx, api.CauseShutdown, tripsAtOnce, node) })
	wg.Wait()
	if r.Name != n.name {
		<-ctx.Done() // until then the removed node may ask for results
		n.net.Drop(r.Name)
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

// inGrace reports whether node x was removed so lately that processes may still go home.
func (n *Node) inGrace(x id.Node) bool {
	at := n.ident.RemovedAt(x, 0)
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
