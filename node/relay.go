package node

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/transport"
	"mosix/node/control"
)

// This file relays users' commands to other nodes. See decision 0033.

const (
	opRelay  = "relay" // carries request.Relayed and request.Warrant. Answer: control.Reply
	maxReply = 16 << 20
)

// relayed is a request of a user of another node.
type relayed struct {
	control.Request
	User string `json:"user,omitempty"` // empty: the user has no name
	Root bool   `json:"root,omitempty"`
	// Groups has the names of the groups of the user's process, for opRehome. An older agent sends nil.
	Groups     []string `json:"groups,omitzero"`
	NoNewPrivs bool     `json:"no_new_privs,omitempty"` // for opRehome: the receiver gets that flag
}

// Relay implements control.Backend.
func (cs *commands) Relay(ctx context.Context, asker control.Asker, node string, req control.Request) (reply control.Reply, err error) {
	to := id.Node(node)
	if cs.cluster.peer.State(to) == "" {
		var ok bool
		if to, ok = cs.cluster.member(ctx, node); !ok {
			return reply, fmt.Errorf("node %q: %w; mosixctl status lists the nodes", node, control.ErrNoNode)
		}
	}
	if to == cs.name {
		return cs.server.Answer(ctx, asker, req), nil
	}
	if s := cs.cluster.peer.State(to); s != peer.Alive && s != peer.Suspect {
		return reply, fmt.Errorf("%s takes no commands: its state is %s", to, s)
	}
	q := request{Op: opRelay, Warrant: cs.cluster.ident.Credential(), Relayed: &relayed{Request: req, Root: asker.Root()}}
	if a, ok := control.AccountOf(asker.UID); ok {
		q.Relayed.User = a.Name
	}
	if err := cs.cluster.askFor(ctx, to, q, &reply, maxReply); err != nil {
		cs.log.Debug("cannot pass a request to another node", "node", to, "err", err)
		return reply, fmt.Errorf("%s does not answer %s", to, cs.name)
	}
	if reply.Code < http.StatusOK || http.StatusText(reply.Code) == "" {
		return reply, fmt.Errorf("%s has an earlier release of mosix, which takes commands only on the node itself", to)
	}
	return reply, nil
}

// answerRelayed answers a user of the node at the other end of c. The request is cancelled when
// that node closes c, as it does after Ctrl-C.
func (rc *reception) answerRelayed(c transport.Conn, q relayed, warrant []byte) {
	ctx, cancel := context.WithCancel(rc.ctx)
	defer cancel()
	_ = c.SetDeadline(time.Time{}) // no deadline: expel lasts until all memory is transferred
	rc.spawn(func() {
		_, _ = io.CopyN(io.Discard, c, maxRequest)
		cancel()
	})
	asker := control.Visitor
	if rc.cluster.trusts(c.Peer(), warrant) {
		asker = q.account()
	}
	if q.Body != nil && asker != control.Visitor {
		rc.log.Info("command from another node", "node", c.Peer(), "user", q.User, "request", q.Name, "body", string(q.Body))
	}
	reply := rc.server.Answer(ctx, asker, q.Request)
	_ = c.SetWriteDeadline(time.Now().Add(10 * time.Second))
	_ = json.NewEncoder(c).Encode(reply)
}

// trusts reports whether the users of a node get the rights of the local accounts with the same
// names.
func (cl *cluster) trusts(node id.Node, warrant []byte) bool {
	if cl.current().Trust != config.TrustAdmitters {
		return cl.current().Trust == config.TrustAll
	}
	return slices.ContainsFunc(cl.peer.Members(), func(m peer.Member) bool {
		return m.Name == node && cl.ident.CheckWarrant(warrant, m.Cert.Key) == nil
	})
}

// account returns the local user who has the same name as the sender, or control.Visitor.
func (q relayed) account() control.Asker {
	if q.Root {
		return control.Asker{Remote: true}
	}
	a, ok := control.AccountNamed(q.User)
	if !ok || a.UID == 0 {
		return control.Visitor
	}
	return control.Asker{UID: a.UID, GID: a.GID, Remote: true}
}
