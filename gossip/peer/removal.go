package peer

import (
	"errors"
	"fmt"
)

// removalMessage is the first byte of a message that contains a removal. The first byte of a gossip
// message is envelopeVersion.
const removalMessage = 2

// Remove applies the encoded identity.Removal raw, and sends it to all live members. They then
// refuse the removed node. Other members get the removal with memberlist's next state exchange.
func (p *Peer) Remove(raw []byte) error {
	if err := p.learn(raw); err != nil {
		return err
	}
	var missed []error
	for _, m := range p.Members() {
		node, ok := p.table.target(m.Name)
		if !ok || m.Self || m.State == Left || m.State == Dead {
			continue
		}
		if err := p.list.Load().SendReliable(node, append([]byte{removalMessage}, raw...)); err != nil {
			missed = append(missed, fmt.Errorf("%s: %w", m.Name, err))
		}
	}
	if len(missed) > 0 {
		p.log.Info("the removal of a node has not reached all nodes yet", "err", errors.Join(missed...))
	}
	return nil
}

// learnRemoval applies a removal that was received from another node.
func (p *Peer) learnRemoval(raw []byte) {
	if err := p.learn(raw); err != nil {
		p.log.Debug("removal rejected", "err", err)
	}
}

func (p *Peer) learn(raw []byte) error {
	r, fresh, err := p.o.Identity.Remove(raw)
	if !fresh {
		return err
	}
	if err != nil {
		p.log.Error("cannot save the removal of a node: the removal is forgotten when this agent ends", "node", r.Name, "err", err)
	}
	p.table.remove()
	p.log.Warn("a node was removed from the cluster", "node", r.Name)
	if p.o.OnRemoved != nil {
		p.o.OnRemoved(r)
	}
	return nil
}
