package transport

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"mosix/internal/id"
)

// dialTimeout is the time limit of Dial.
const dialTimeout = 5 * time.Second

// Address has the address of a member, and the peer ID of its key.
type Address struct {
	Host   string // an IP address
	P2P    int    // TCP port for ProtoControl and ProtoGossip
	Direct int    // TCP port for ProtoMove, ProtoService and ProtoLink
	PeerID string
}

// Resolver returns the address of a member. ok is false if there is no such member.
type Resolver func(id.Node) (a Address, ok bool)

// Options of a Net.
type Options struct {
	Identity Credentials
	Bind     string // IP address to listen on; "" for all
	Port     int    // membership port; streams use Port+1 (libp2p) and Port+2 (TLS); 0: any free ports
	Logger   *slog.Logger
	// Tolerate reports whether moves and guests' calls are allowed with a node that was removed or
	// whose certificate has expired. If it is nil, they are never allowed.
	Tolerate func(n id.Node, proto string) bool
	Join     Doorkeeper // serves machines that want to join; nil: this node admits no machines
}

// Net opens and accepts streams. For requests and answers, each pair of nodes has one libp2p
// connection with many streams. Moves and guests' calls need low latency and high throughput: each
// stream has its own TLS 1.3 connection.
type Net struct {
	cred   Credentials
	log    *slog.Logger
	table  sync.Map // protocol → func(Conn)
	direct *direct
	swarm  *swarmRoad

	tolerate tolerance
	join     Doorkeeper

	mu      sync.Mutex
	resolve Resolver
}

// New returns a Net that listens for streams until Close. ctx applies only to the setup.
func New(ctx context.Context, o Options) (*Net, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Bind != "" && net.ParseIP(o.Bind) == nil {
		return nil, fmt.Errorf("listen for streams: bind = %q is not an IP address", o.Bind)
	}
	n := &Net{cred: o.Identity, log: o.Logger, tolerate: o.Tolerate, join: o.Join}
	p2pPort, directPort := 0, 0
	if o.Port != 0 {
		p2pPort, directPort = o.Port+1, o.Port+2
	}
	var err error
	if n.direct, err = listenDirect(ctx, n, o.Bind, directPort); err != nil {
		return nil, fmt.Errorf("listen for moves and guests: %w", InUse(err, directPort))
	}
	if n.swarm, err = listenSwarm(n, o.Bind, p2pPort); err != nil {
		n.direct.close()
		return nil, fmt.Errorf("listen for requests: %w", InUse(err, p2pPort))
	}
	return n, nil
}

// InUse returns err, the error of a listener. If another program uses the port, it adds advice for
// the administrator.
func InUse(err error, port int) error {
	// Compare the text too, because memberlist does not wrap the errno.
	if err == nil || !errors.Is(err, syscall.EADDRINUSE) && !strings.Contains(err.Error(), syscall.EADDRINUSE.Error()) {
		return err
	}
	return fmt.Errorf("port %d is in use by another program (ss -tulnp shows which; Docker Swarm uses 7946): "+
		"set port in the configuration to the first of three free ports: %w", port, err)
}

// Ports returns the ports on which the node listens. Other members get them from its metadata.
func (n *Net) Ports() (p2p, direct int) { return n.swarm.port, n.direct.port }

// SetResolver sets the function that finds members. Without it, Dial fails.
func (n *Net) SetResolver(r Resolver) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.resolve = r
}

// Handle sets the handler of a protocol. Call it before the first stream of proto arrives. h runs
// in a new goroutine for each accepted stream, and must close the stream.
func (n *Net) Handle(proto string, h func(Conn)) { n.table.Store(proto, h) }

// handler returns the handler of a protocol, or nil.
func (n *Net) handler(proto string) func(Conn) {
	v, _ := n.table.Load(proto)
	h, _ := v.(func(Conn))
	return h
}

// isDirect reports whether a protocol uses direct TLS connections, and not libp2p.
func isDirect(proto string) bool {
	return proto == ProtoMove || proto == ProtoService || proto == ProtoLink
}

// Dial opens a stream to the node named by to. It returns when the other end has proved its
// identity and accepted the protocol.
func (n *Net) Dial(ctx context.Context, to id.Node, proto string) (Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if to == n.cred.Name() {
		return nil, fmt.Errorf("dial %s for %s: this node cannot dial itself", to, proto)
	}
	a, err := n.address(to)
	if err != nil {
		return nil, fmt.Errorf("dial %s for %s: %w; mosixctl status lists the members", to, proto, err)
	}
	pid, key, err := parsePeerID(a.PeerID)
	if err != nil {
		return nil, fmt.Errorf("dial %s for %s: %w", to, proto, err)
	}
	dial := n.swarm.dial
	if isDirect(proto) {
		dial = n.direct.dial
	}
	c, err := dial(ctx, target{name: to, addr: a, id: pid, key: key}, proto)
	if err != nil {
		return nil, fmt.Errorf("dial %s for %s: %w", to, proto, err)
	}
	return c, nil
}

// address returns the address of a member, or ErrNotMember.
func (n *Net) address(of id.Node) (Address, error) {
	n.mu.Lock()
	resolve := n.resolve
	n.mu.Unlock()
	if resolve != nil {
		if a, ok := resolve(of); ok {
			return a, nil
		}
	}
	return Address{}, ErrNotMember
}

// Probe returns nil if both stream ports of a member accept TCP connections. It sends no data.
func (n *Net) Probe(ctx context.Context, to id.Node) error {
	a, err := n.address(to)
	if err != nil {
		return err
	}
	for _, port := range []int{a.P2P, a.Direct} {
		c, err := (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(a.Host, strconv.Itoa(port)))
		if err != nil {
			return fmt.Errorf("TCP port %d does not answer: %w", port, err)
		}
		c.Close()
	}
	return nil
}

// Close stops listening and closes all streams.
func (n *Net) Close() error { return errors.Join(n.direct.close(), n.swarm.close()) }

// target is a member that is being dialled.
type target struct {
	name id.Node
	addr Address
	id   peer.ID
	key  ed25519.PublicKey
}

func parsePeerID(s string) (peer.ID, ed25519.PublicKey, error) {
	pid, err := peer.Decode(s)
	if err != nil {
		return "", nil, fmt.Errorf("peer ID %q: %w", s, err)
	}
	pub, err := pid.ExtractPublicKey()
	if err != nil {
		return "", nil, fmt.Errorf("peer ID %s: %w", s, err)
	}
	key, err := rawEd25519(pub)
	return pid, key, err
}

func rawEd25519(pub crypto.PubKey) (ed25519.PublicKey, error) {
	if pub == nil || pub.Type() != crypto.Ed25519 {
		return nil, errors.New("the other end has no Ed25519 key")
	}
	raw, err := pub.Raw()
	return ed25519.PublicKey(raw), err
}

// interruptible makes blocked reads and writes of c fail when ctx ends, until stop is called. stop
// returns the error of ctx if ctx has ended, and otherwise its argument.
func interruptible(ctx context.Context, c interface{ SetDeadline(time.Time) error }) (stop func(error) error) {
	release := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	return func(err error) error {
		if !release() && ctx.Err() != nil {
			return fmt.Errorf("no answer in time: %w", ctx.Err())
		}
		return err
	}
}

// Drop closes all direct streams with node, which is no longer a member. It leaves libp2p streams
// open, because they are short-lived.
func (n *Net) Drop(node id.Node) { n.direct.drop(node) }
