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
	// Groups has the names of the groups of the user's process, for opRehome.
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
		return reply, fmt.Errorf("%s answers with the invalid status %d", to, reply.Code)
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
	account, err := rc.jobCommands.accountFor(ctx, c.Peer(), warrant, q)
	asker := control.Asker{UID: account.UID, GID: account.GID, Remote: true}
	if err != nil {
		asker = control.Visitor(err.Error())
	} else if q.Body != nil {
		rc.log.Info("command from another node", "node", c.Peer(), "user", q.User, "request", q.Name, "body", string(q.Body))
	}
	reply := rc.server.Answer(ctx, asker, q.Request)
	_ = c.SetWriteDeadline(time.Now().Add(10 * time.Second))
	_ = json.NewEncoder(c).Encode(reply)
}

// accountFor returns the local account that the sender of q on node may use. That user sees
// its error. Root gets the zero Account.
func (jc *jobCommands) accountFor(ctx context.Context, node id.Node, warrant []byte, q relayed) (none control.Account, err error) {
	trust := jc.current().Trust
	if trust == config.TrustNone || trust == config.TrustAdmitters && !jc.cluster.isAdmitter(node, warrant) {
		return none, fmt.Errorf("%s does not trust the users of %s; run the command there, or see the key trust in mosixd.toml(5)", jc.name, node)
	}
	if q.Root {
		return none, nil
	}
	a, ok := control.AccountNamed(q.User)
	if !ok || a.UID == 0 {
		return none, fmt.Errorf("%s has no ordinary user with the name %q", jc.name, q.User)
	}
	if trust == config.TrustAll {
		return a, nil
	}
	if err := jc.permits.rules.Trusts(ctx, a, node); err != nil {
		return none, fmt.Errorf("the account %s on %s does not trust its namesake on %s; %w", a.Name, jc.name, node, err)
	}
	return a, nil
}

// isAdmitter reports whether warrant lets node admit machines.
func (cl *cluster) isAdmitter(node id.Node, warrant []byte) bool {
	return slices.ContainsFunc(cl.peer.Members(), func(m peer.Member) bool {
		return m.Name == node && cl.ident.CheckWarrant(warrant, m.Cert.Key) == nil
	})
}
