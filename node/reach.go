package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/id"
	"mosix/internal/transport"
	"mosix/node/api"
)

// Membership uses one port of a node; moves and requests use the next two. If a firewall opens only
// the first one, all nodes are shown as alive and no process can move.

const (
	reachEvery = 20 * time.Second
	reachSoon  = 5 * time.Second // interval after the start, and while a node is unreachable
	reachMost  = 4               // maximum number of nodes probed per round
	reachTime  = 3 * time.Second
	reachTwice = 2 // failures before a warning
)

// reach records the nodes that are alive but do not accept connections.
type reach struct {
	doubted chan struct{} // gets a value when doubt has shortened the pause

	mu  sync.Mutex
	bad map[id.Node]unreached
}

type unreached struct {
	err   error
	times int
}

// note records the result of an attempt to connect to a node.
func (r *reach) note(node id.Node, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		delete(r.bad, node)
		return
	}
	r.failedLocked(node, err)
}

func (r *reach) failedLocked(node id.Node, err error) {
	if r.bad == nil {
		r.bad = map[id.Node]unreached{}
	}
	r.bad[node] = unreached{err, r.bad[node].times + 1}
}

// doubt records that a move or a request could not connect to a node. That counts only as the first
// failure: a probe must confirm it.
func (r *reach) doubt(node id.Node, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.bad) == 0 {
		select {
		case r.doubted <- struct{}{}:
		default:
		}
	}
	if r.bad[node].times == 0 {
		r.failedLocked(node, err)
	}
}

// isClosed reports whether m is alive, but does not accept connections.
func (r *reach) isClosed(m peer.Member) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isClosedLocked(m)
}

func (r *reach) isClosedLocked(m peer.Member) bool {
	return m.State == peer.Alive && r.bad[m.Name].times >= reachTwice
}

// next returns the nodes to probe now, unreachable nodes first. It forgets nodes that are no longer
// alive.
func (r *reach) next(alive []id.Node) []id.Node {
	r.mu.Lock()
	defer r.mu.Unlock()
	for node := range r.bad {
		if !slices.Contains(alive, node) {
			delete(r.bad, node)
		}
	}
	out := slices.Clone(alive)
	slices.SortStableFunc(out, func(a, b id.Node) int { return min(r.bad[b].times, 1) - min(r.bad[a].times, 1) })
	return out[:min(len(out), reachMost)]
}

// pause returns how long to wait before the next attempt.
func (r *reach) pause() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.bad) > 0 {
		return reachSoon
	}
	return reachEvery
}

// warnings says which of the members cannot be reached.
func (r *reach) warnings(members []peer.Member) (ws []api.Warning) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range members {
		if r.isClosedLocked(m) {
			port := m.Addr.Port()
			ws = append(ws, api.Warning{What: api.WarnUnreachable, Node: m.Name, Text: fmt.Sprintf(
				"%s is alive, but no process can move there: %v. Firewalls must let through UDP port %d and the TCP ports %d to %d between all nodes.", m.Name, r.bad[m.Name].err, port, port, port+2)})
		}
	}
	return ws
}

// watchReach tries to connect with nodes that are alive.
func (cl *cluster) watchReach() {
	said := map[id.Node]bool{}
	for pause := reachSoon; ; pause = cl.reach.pause() {
		select {
		case <-cl.ctx.Done():
			return
		case <-cl.reach.doubted:
			continue
		case <-cl.tick.After(pause):
		}
		var alive []id.Node
		for _, m := range cl.peer.Members() {
			if !m.Self && m.State == peer.Alive {
				alive = append(alive, m.Name)
			}
		}
		rand.Shuffle(len(alive), func(i, j int) { alive[i], alive[j] = alive[j], alive[i] })
		for _, node := range cl.reach.next(alive) {
			ctx, cancel := context.WithTimeout(cl.ctx, reachTime)
			err := cl.net.Probe(ctx, node)
			cancel()
			if cl.ctx.Err() != nil {
				return
			}
			if cl.reach.note(node, err); err == nil {
				delete(said, node)
			}
		}
		for _, w := range cl.reach.warnings(cl.peer.Members()) {
			if !said[w.Node] {
				cl.log.Warn(w.Text, "problem", w.What)
			}
			said[w.Node] = true
		}
	}
}

// cannotConnect returns the error for a stream to a node that failed with err. It names the remedy if a
// move finds the port of a live node closed.
func (cl *cluster) cannotConnect(to id.Node, proto string, err error) error {
	var op *net.OpError
	if proto == transport.ProtoMove && errors.As(err, &op) && op.Op == "dial" && cl.hostState(to) == peer.Alive {
		if addr, ok := op.Addr.(*net.TCPAddr); ok {
			cl.reach.doubt(to, err)
			return fmt.Errorf("connect to %[1]s: %[2]w. If its agent runs, open the TCP ports %[3]d to %[4]d in its firewall: mosixctl doctor on %[1]s prints the command",
				to, op, addr.Port-2, addr.Port)
		}
	}
	return fmt.Errorf("connect to %s: %w", to, err)
}
