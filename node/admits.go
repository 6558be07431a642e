package node

import (
	"context"
	"errors"
	"fmt"

	"mosix/gossip/peer"
	"mosix/internal/fault"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/migrator/eligible"
	"mosix/node/ferry"
	"mosix/node/host"
)

// This file decides whether a node accepts guests. A move from one host to another goes through
// home. Before home recalls the guest, it asks whether the next host would accept it.

// opAdmits is answered with an admitsAnswer.
const opAdmits = "admits"

type admitsAnswer struct {
	Op   string `json:"op"` // opAdmits; an older agent does not send it
	What string `json:"what,omitempty"`
	Why  string `json:"why,omitempty"` // why the node takes no guests, or ""
}

// admits answers whether this node takes a guest from home now.
func (n *Node) admits(home id.Node) admitsAnswer {
	a := admitsAnswer{Op: opAdmits}
	if what, why := n.closed(); why != "" {
		a.What, a.Why = what, fmt.Sprintf("%s takes no guests: %s.", n.name, why)
	} else if why := n.crowded(host.Newcomers{Home: home, Count: 1}); why != "" {
		a.What, a.Why = "guest-limit", fmt.Sprintf("%s takes no more guests: %s.", n.name, why)
	}
	return a
}

// askAdmission asks another node whether it accepts a guest of this home, and returns the refusals.
// It returns nil if the node accepts or does not answer.
func (n *Node) askAdmission(ctx context.Context, to id.Node) image.Refusals {
	if rs := n.clerk.RefusesMoves(to, false); len(rs) > 0 {
		return rs
	}
	if s := n.hostState(to); s == peer.Dead || s == peer.Left {
		return image.Refusals{{What: "node-" + string(s), Why: fmt.Sprintf("%s does not answer: it is %s.", to, s)}}
	}
	ctx, cancel := context.WithTimeout(ctx, targetTime)
	defer cancel()
	var a admitsAnswer
	if err := n.ask(ctx, to, request{Op: opAdmits}, &a); err != nil || a.Op != opAdmits || a.Why == "" {
		return nil // the node can still refuse the move when it gets the offer
	}
	return image.Refusals{{What: a.What, Why: a.Why}}
}

func alreadyThere(node id.Node) image.Refusal {
	return image.Refusal{What: "already-there", Why: fmt.Sprintf("The process already runs on %s.", node)}
}

// admit returns the function that accepts or refuses an incoming move. from is the source node, and
// late says that it has connected with an expired certificate.
func (n *Node) admit(from id.Node, late bool) host.Admit {
	return func(o ferry.Offer) (image.Refusals, func(bool)) {
		here := n.host.StillHere(o.Family())
		highest := 0
		for _, p := range o.Family() {
			highest = max(highest, int(p.PID))
		}
		rs := n.clerk.RefusesMoves(from, late)
		what, why := n.closed()
		switch {
		case what != "":
			rs = append(rs, image.Refusal{What: what, Why: fmt.Sprintf("%s takes no guests: %s.", n.name, why)})
		case here:
			rs = append(rs, image.Refusal{What: "still-here", Why: "An earlier copy of this process has not ended yet on " + string(n.name) + "; try again in a moment."})
		}
		if why := n.crowded(host.Newcomers{Home: from, UID: o.UID, Known: true, Count: len(o.Family()), Bytes: o.Bytes, Ready: o.Ready}); why != "" && !here {
			rs = append(rs, image.Refusal{What: "guest-limit", Why: fmt.Sprintf("%s takes no more guests like it: %s.", n.name, why)})
		}
		if kind := o.Processor.Kind; kind != "" && kind != n.processor().Kind() {
			rs = append(rs, image.Refusal{What: eligible.CPUFeature, Why: fmt.Sprintf("%s does not know the processor of %s yet; try again in a moment.", from, n.name)})
		}
		if highest >= n.target.PIDMax {
			rs = append(rs, image.Refusal{What: "pid-max", Why: fmt.Sprintf("The PID is above the highest one that %s allows.", n.name), Evidence: fmt.Sprintf("kernel.pid_max = %d", n.target.PIDMax)})
		}
		if len(rs) > 0 {
			return rs, nil
		}
		ok, why := n.balance.accept(from, o)
		if !ok {
			return image.Refusals{{What: "target-refuses", Why: string(n.name) + " refuses the process: " + why}}, nil
		}
		return nil, func(arrived bool) { n.balance.landed(o, arrived) }
	}
}

// crowded returns the guest limit that the newcomers c would exceed, or "".
func (n *Node) crowded(c host.Newcomers) string { return n.host.Crowded(c, n.balance.processes()) }

// withoutKillable is a fault point. Armed with an error, it makes a node work as on Linux before 5.19.
var withoutKillable = fault.Register("kernel-without-wait-killable")

// oldKernel is the last reason of Node.closed, and the only one that leaves the node open to its own processes.
const oldKernel = "old-kernel"

// isHomeOnly reports whether the kernel lacks a feature that only a host needs.
func isHomeOnly() bool {
	return withoutKillable.Hit() != nil || errors.Is(errors.Join(feature.SeccompWaitKillable.Err(), feature.UserNamespace.Err()), feature.ErrNotSupported)
}
