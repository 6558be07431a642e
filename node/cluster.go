package node

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/internal/kern"
	"mosix/internal/transport"
	"mosix/node/api"
	"mosix/node/ferry"
)

// cluster knows the other nodes, and connects to them.
type cluster struct {
	*base
	flow  *flow
	links *links

	ident  *identity.Identity
	began  int64 // when the agent started, on CLOCK_MONOTONIC
	net    *transport.Net
	peer   *peer.Peer
	joined chan struct{} // closed when peer is set; requests of other nodes wait for it
	reach  reach
}

// dial opens a stream to another node.
func (cl *cluster) dial(ctx context.Context, to id.Node, proto string) (*ferry.Stream, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	c, err := cl.net.Dial(ctx, to, proto)
	if err != nil {
		return nil, cl.cannotConnect(to, proto, err)
	}
	if proto == transport.ProtoMove {
		c = cl.flow.moves(c)
	}
	return ferry.NewStream(c), nil
}

// hostState returns the membership state of a host. It returns "" for an unknown host, and before
// this node has joined the cluster.
func (cl *cluster) hostState(host id.Node) peer.State {
	select {
	case <-cl.joined:
		return cl.peer.State(host)
	default:
		return ""
	}
}

// runsOtherVersion is false before this node has joined the cluster.
func (cl *cluster) runsOtherVersion(n id.Node) bool {
	return cl.hostState(n) != "" && cl.peer.RunsOtherVersion(n)
}

// ask sends a request to another agent and reads its answer.
func (cl *cluster) ask(ctx context.Context, to id.Node, q request, answer any) error {
	return cl.askFor(ctx, to, q, answer, maxRequest)
}

// askFor is like ask, but reads an answer of at most limit bytes.
func (cl *cluster) askFor(ctx context.Context, to id.Node, q request, answer any, limit int64) error {
	if !crossesVersions(q.Op) && cl.runsOtherVersion(to) {
		return fmt.Errorf("%s runs another version of mosix", to)
	}
	c, err := cl.net.Dial(ctx, to, transport.ProtoControl)
	if err != nil {
		cl.reach.doubt(to, err)
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Now()) })()
	if err := json.NewEncoder(c).Encode(q); err != nil {
		return err
	}
	return json.NewDecoder(io.LimitReader(c, limit)).Decode(answer)
}

// whileMoving returns a context for a request that lasts as long as a move. It ends when this node has
// seen no move make progress for two minutes.
func (cl *cluster) whileMoving(ctx context.Context) (context.Context, context.CancelFunc) {
	return cl.flow.patient(ctx, 2*time.Minute, looksFlow, nil)
}

// newsDue returns a text that says which information about the members is still expected, or "". A
// new agent may not have found other nodes yet, and a new member may not have announced its load.
func (cl *cluster) newsDue() string {
	loads := map[id.Node]bool{}
	for _, e := range cl.peer.View() {
		loads[e.Node] = true
	}
	alone := true
	for _, m := range cl.peer.Members() {
		if m.Self || m.State != peer.Alive {
			continue
		}
		alone = false
		if !loads[m.Name] && !m.OtherVersion && time.Since(m.Since) < joinTime {
			return fmt.Sprintf("%s has not announced its load yet", m.Name)
		}
	}
	if up := time.Duration(kern.Now(kern.ClockMonotonic) - cl.began); alone && up < joinTime && (cl.conf.MDNS || len(cl.conf.Seeds) > 0) {
		return "this agent has just started and has not found other nodes yet"
	}
	return ""
}

// await polls done and reports whether it returned true. It gives up when newsDue expects no more
// information, but not before the given minimum time. It always gives up after newsPatience.
func (cl *cluster) await(ctx context.Context, least time.Duration, done func() bool) bool {
	for began := time.Now(); ; {
		complete := cl.newsDue() == "" // first, because done misses what arrives later
		if done() {
			return true
		}
		if d := time.Since(began); d >= newsPatience || d >= least && complete || !pause(ctx, newsPause) {
			return false
		}
	}
}

// knows reports whether x is a member. It waits briefly for an unknown x, because another node may
// learn of a new member before this node does.
func (cl *cluster) knows(ctx context.Context, x id.Node) bool {
	name, ok := cl.member(ctx, string(x))
	return ok && name == x
}

// member finds the node that a user means by text, as api.FindNode does. Like knows, it waits
// briefly for an unknown node.
func (cl *cluster) member(ctx context.Context, text string) (name id.Node, ok bool) {
	ok = cl.await(ctx, time.Second, func() bool {
		var all []api.Node
		for _, m := range cl.peer.Members() {
			all = append(all, api.Node{Name: m.Name, Address: m.Addr.String()})
		}
		i := api.FindNode(all, text)
		if i >= 0 {
			name = all[i].Name
		}
		return i >= 0
	})
	return name, ok
}

// recesses returns the other live nodes that are in a recess.
func (cl *cluster) recesses() map[id.Node]api.NodeWishes {
	all := map[id.Node]api.NodeWishes{}
	for _, e := range cl.peer.View() {
		if w := wishesOf(e.Caps); w.OpensUnixMS != 0 && cl.peer.State(e.Node) == peer.Alive {
			all[e.Node] = w
		}
	}
	return all
}

// sayGoodbye tells the other nodes that this agent ends.
func (cl *cluster) sayGoodbye() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	if err := cl.peer.Leave(ctx); err != nil {
		cl.log.Debug("cannot tell the other nodes that this one leaves", "err", err)
	}
}
