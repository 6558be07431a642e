package node

import (
	"context"
	"log/slog"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/admission"
	"mosix/internal/id"
	"mosix/internal/identity"
)

// clerk decides which machines stay in the cluster: it renews certificates and warrants, and removes
// nodes. It reaches other nodes only through its function fields, so tests can run it for years of a
// false clock.
type clerk struct {
	dir      string // the state directory
	ident    *identity.Identity
	roster   *admission.Roster
	log      *slog.Logger
	members  func() []peer.Member
	ask      func(ctx context.Context, to id.Node, q request, answer any) error
	publish  func(removal []byte) error // applies a removal, and sends it to all members
	announce func()                     // tells the members of a new certificate or warrant of this node

	tried time.Time // when renew last tried; only renew uses it
}

// announceTime limits the broadcast of clerk.announce. A node that misses it gets the news with the
// next exchange of members.
const announceTime = 5 * time.Second

func (n *Node) newClerk(p *peer.Peer) *clerk {
	return &clerk{dir: n.conf.StateDir, ident: n.ident, roster: n.roster, log: n.log, members: p.Members, publish: p.Remove,
		announce: func() { _ = p.Renewed(announceTime) },
		ask: func(ctx context.Context, to id.Node, q request, answer any) error {
			return n.askFor(ctx, to, q, answer, admission.MaxListBytes)
		}}
}

// answer returns the answer to a request of the clerk of node from.
func (k *clerk) answer(ctx context.Context, from id.Node, q request) any {
	var err error
	switch q.Op {
	case opRoster:
		return k.absent()
	case opRenew:
		return k.renewFor(from, q.Warrant)
	case opLeave:
		return k.release(ctx, from, q.Force)
	case opEmpower:
		err = k.takeWarrant(q.Warrant)
	case opCertify:
		err = k.adopt(q.Certificate)
	}
	if err != nil {
		return papersAnswer{Op: q.Op, Error: err.Error()}
	}
	return papersAnswer{Op: q.Op}
}

// admitters returns the other live members that can admit machines. Those that may have the
// authority's key come first, because no removal revokes what that key has signed.
func (k *clerk) admitters() []peer.Member {
	var first, promoted []peer.Member
	for _, m := range k.members() {
		switch {
		case m.Self || !m.Admits || m.State != peer.Alive:
		case m.HasWarrant:
			promoted = append(promoted, m)
		default:
			first = append(first, m)
		}
	}
	return append(first, promoted...)
}
