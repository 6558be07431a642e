// Package transport opens streams between the agents of a cluster. Its one invariant: both ends of
// a stream are nodes that were admitted to the cluster, and the stream is authenticated and
// encrypted. Conn.Peer always returns a verified name.
package transport

import (
	"errors"
	"net"

	"mosix/internal/id"
)

// Protocols between agents. The first frame of each has its own range of versions.
const (
	ProtoMove    = "/mosix/move"    // one move
	ProtoService = "/mosix/service" // system calls, signals and leases of one guest
	ProtoControl = "/mosix/control" // one request and its answer, such as reserving a place
	ProtoGossip  = "/mosix/gossip"  // load vectors, if they are not sent as datagrams
	ProtoLink    = "/mosix/link"    // speed measurement of the network link
)

// ErrNotMember means that a node was not admitted, or is not known.
var ErrNotMember = errors.New("not a member of the cluster")

// Conn is an authenticated stream. Close, deadlines and half-close behave as for TCP.
type Conn interface {
	net.Conn
	Peer() id.Node // name of the other end, from its certificate
}
