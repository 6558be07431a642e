package transport

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/control"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/core/sec"
	"github.com/libp2p/go-libp2p/p2p/host/eventbus"
	"github.com/libp2p/go-libp2p/p2p/host/peerstore/pstoremem"
	"github.com/libp2p/go-libp2p/p2p/muxer/yamux"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/libp2p/go-libp2p/p2p/net/upgrader"
	libp2ptls "github.com/libp2p/go-libp2p/p2p/security/tls"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"mosix/internal/id"
)

const (
	// securityID differs from libp2p's own ID, so other libp2p programs cannot connect.
	securityID = "/mosix/tls/1"
	linkProto  = "/mosix/link" // protocol in the hello of a connection, before its first stream

	acceptTimeout = 10 * time.Second
)

// swarmRoad carries the streams for requests and answers, over one libp2p connection to each peer.
// It uses libp2p's swarm without libp2p's host: there is no identify, ping, relay or DHT service
// that a non-member could use.
type swarmRoad struct {
	net   *Net
	swarm *swarm.Swarm
	links *links
	rc    network.ResourceManager
	idle  idle
	stop  context.CancelFunc // ends watchIdle
	port  int
}

func listenSwarm(n *Net, bind string, port int) (*swarmRoad, error) {
	key, err := crypto.UnmarshalEd25519PrivateKey(n.cred.PrivateKey())
	if err != nil {
		return nil, err
	}
	self, err := peer.IDFromPrivateKey(key)
	if err != nil {
		return nil, err
	}
	rc, err := newLimits()
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	r := &swarmRoad{net: n, links: &links{cred: n.cred}, rc: rc, stop: stop}
	if err := r.listen(key, self, bind, port); err != nil {
		return nil, errors.Join(err, r.close())
	}
	go r.watchIdle(ctx)
	return r, nil
}

func (r *swarmRoad) listen(key crypto.PrivKey, self peer.ID, bind string, port int) error {
	store, err := pstoremem.NewPeerstore()
	if err != nil {
		return err
	}
	if err := errors.Join(store.AddPrivKey(self, key), store.AddPubKey(self, key.GetPublic())); err != nil {
		return err
	}
	gater := &gater{links: r.links}
	r.swarm, err = swarm.NewSwarm(self, store, eventbus.NewBus(), swarm.WithConnectionGater(gater),
		swarm.WithResourceManager(r.rc), swarm.WithDialTimeout(dialTimeout), swarm.WithDialTimeoutLocal(dialTimeout),
		swarm.WithDialRanker(swarm.NoDelayDialRanker))
	if err != nil {
		return errors.Join(err, store.Close())
	}
	muxers := []upgrader.StreamMuxer{{ID: yamux.ID, Muxer: muxer()}}
	inner, err := libp2ptls.New(securityID, key, muxers)
	if err != nil {
		return err
	}
	up, err := upgrader.New([]sec.SecureTransport{&certified{Transport: inner, links: r.links}}, muxers, nil, r.rc, gater,
		upgrader.WithAcceptTimeout(acceptTimeout))
	if err != nil {
		return err
	}
	t, err := tcp.NewTCPTransport(up, r.rc, nil, tcp.DisableReuseport(), tcp.WithConnectionTimeout(dialTimeout))
	if err != nil {
		return err
	}
	if err := r.swarm.AddTransport(t); err != nil {
		return err
	}
	r.swarm.SetStreamHandler(r.serve)
	ip := net.ParseIP(bind)
	all := ip == nil || ip.IsUnspecified()
	if all {
		ip = net.IPv4zero
	}
	if err := r.listenOn(ip, port); err != nil {
		return err
	}
	got, err := manet.ToNetAddr(r.swarm.ListenAddresses()[0])
	if err != nil {
		return err
	}
	r.port = got.(*net.TCPAddr).Port
	if all { // libp2p needs one listener for each address family
		if err := r.listenOn(net.IPv6zero, r.port); err != nil {
			r.net.log.Info("cannot listen on IPv6; other nodes can reach this one by IPv4 only", "err", err)
		}
	}
	return nil
}

func (r *swarmRoad) listenOn(ip net.IP, port int) error {
	addr, err := manet.FromNetAddr(&net.TCPAddr{IP: ip, Port: port})
	if err != nil {
		return err
	}
	if err := r.swarm.Listen(addr); err != nil {
		return fmt.Errorf("%s: %w", addr, err)
	}
	return nil
}

// muxer returns a yamux multiplexer that notices a broken connection within about ten seconds.
func muxer() network.Multiplexer {
	conf := *yamux.DefaultTransport.Config()
	conf.EnableKeepAlive = true
	conf.KeepAliveInterval = 4 * time.Second
	conf.ConnectionWriteTimeout = 5 * time.Second
	conf.MaxStreamWindowSize = 1 << 20 // requests are small; moves use direct connections
	conf.MaxIncomingStreams = maxStreamsOfPeer
	return (*yamux.Transport)(&conf)
}

func (r *swarmRoad) dial(ctx context.Context, to target, proto string) (Conn, error) {
	addr, err := manet.FromNetAddr(&net.TCPAddr{IP: net.ParseIP(to.addr.Host), Port: to.addr.P2P})
	if err != nil {
		return nil, fmt.Errorf("address %q: %w", to.addr.Host, err)
	}
	// The address from membership is newer than the addresses and failures that the swarm has
	// stored.
	store := r.swarm.Peerstore()
	store.AddAddrs(to.id, []ma.Multiaddr{addr}, time.Minute)
	for _, old := range store.Addrs(to.id) { // after AddAddrs, because another goroutine may be dialling this peer
		if !old.Equal(addr) {
			store.SetAddrs(to.id, []ma.Multiaddr{old}, 0)
		}
	}
	r.swarm.Backoff().Clear(to.id)

	reused := len(r.swarm.ConnsToPeer(to.id)) > 0
	c, err := r.open(ctx, to, proto)
	var refused *refusedError
	if err != nil && reused && ctx.Err() == nil && !errors.As(err, &refused) {
		// The existing connection was probably broken. Try again with a new one.
		_ = r.swarm.ClosePeer(to.id)
		c, err = r.open(ctx, to, proto)
	}
	return c, err
}

func (r *swarmRoad) open(ctx context.Context, to target, proto string) (Conn, error) {
	if reused := len(r.swarm.ConnsToPeer(to.id)) > 0; reused {
		// Leave time for a second attempt, because the existing connection may be broken.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, dialTimeout/2)
		defer cancel()
	}
	s, err := r.swarm.NewStream(network.WithDialPeerTimeout(ctx, dialTimeout), to.id)
	if err != nil {
		return nil, err
	}
	r.idle.use(s.Conn())
	c := newSwarmConn(s, to.name)
	stop := interruptible(ctx, c)
	err = s.SetProtocol(protocol.ID(proto))
	if err == nil {
		err = greet(c, r.net.cred, to.key, to.name, proto, nil)
	}
	if err = stop(err); err != nil {
		_ = s.Reset()
		return nil, err
	}
	return c, nil
}

// serve does the handshake for an incoming stream. The swarm calls it in a new goroutine.
func (r *swarmRoad) serve(s network.Stream) {
	r.idle.use(s.Conn())
	c := newSwarmConn(s, "")
	key, err := rawEd25519(s.Conn().RemotePublicKey())
	if err != nil {
		_ = s.Reset()
		return
	}
	var h func(Conn)
	from, proto, err := welcome(c, r.net.cred, key, nil, func(_ id.Node, his hello, _ bool) string {
		if h = r.net.handler(his.Proto); h == nil || isDirect(his.Proto) {
			return "unknown protocol " + his.Proto
		}
		return ""
	})
	if err == nil {
		err = s.SetProtocol(protocol.ID(proto))
	}
	if err != nil {
		r.net.log.Debug("refused a stream", "road", "libp2p", "addr", s.Conn().RemoteMultiaddr().String(), "err", err)
		if from == "" {
			_ = s.Reset()
		} else {
			_ = s.Close() // Reset could drop the answer with the refusal
		}
		return
	}
	c.peer = from
	go h(c) // in a new goroutine, because swarm.Close waits for serve to return
}

func (r *swarmRoad) close() error {
	r.stop()
	var err error
	if r.swarm != nil {
		err = errors.Join(r.swarm.Close(), r.swarm.Peerstore().Close())
	}
	return errors.Join(err, r.rc.Close())
}

// swarmConn is a stream of a libp2p connection. CloseWrite of network.Stream half-closes it.
type swarmConn struct {
	network.Stream
	peer          id.Node
	local, remote net.Addr
}

func newSwarmConn(s network.Stream, to id.Node) *swarmConn {
	c := &swarmConn{Stream: s, peer: to, local: &net.TCPAddr{}, remote: &net.TCPAddr{}}
	if a, err := manet.ToNetAddr(s.Conn().LocalMultiaddr()); err == nil {
		c.local = a
	}
	if a, err := manet.ToNetAddr(s.Conn().RemoteMultiaddr()); err == nil {
		c.remote = a
	}
	return c
}

// Peer implements Conn.
func (c *swarmConn) Peer() id.Node { return c.peer }

// LocalAddr implements net.Conn.
func (c *swarmConn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *swarmConn) RemoteAddr() net.Addr { return c.remote }

// Read implements net.Conn.
func (c *swarmConn) Read(b []byte) (int, error) {
	n, err := c.Stream.Read(b)
	return n, asTCP(err)
}

// Write implements net.Conn.
func (c *swarmConn) Write(b []byte) (int, error) {
	n, err := c.Stream.Write(b)
	return n, asTCP(err)
}

// asTCP converts errors of libp2p streams to those of TCP connections.
func asTCP(err error) error {
	var ne net.Error
	switch {
	case errors.As(err, &ne) && ne.Timeout():
		return os.ErrDeadlineExceeded
	case errors.Is(err, network.ErrReset):
		return fmt.Errorf("%w: %w", syscall.ECONNRESET, err)
	}
	return err
}

// certified is libp2p's TLS, followed by an exchange of mosix certificates. So only members can
// connect.
type certified struct {
	*libp2ptls.Transport
	links *links
}

var _ sec.SecureTransport = (*certified)(nil)

// SecureInbound implements sec.SecureTransport.
func (t *certified) SecureInbound(ctx context.Context, raw net.Conn, p peer.ID) (sec.SecureConn, error) {
	c, err := t.Transport.SecureInbound(ctx, raw, p)
	if err != nil {
		return nil, err
	}
	return t.finish(ctx, raw, c, func(key ed25519.PublicKey) error {
		_, _, err := welcome(c, t.links.cred, key, nil, func(id.Node, hello, bool) string { return "" })
		return err
	})
}

// SecureOutbound implements sec.SecureTransport. It checks that the other end is a member and has
// the expected key. The hello of the first stream checks its name.
func (t *certified) SecureOutbound(ctx context.Context, raw net.Conn, p peer.ID) (sec.SecureConn, error) {
	c, err := t.Transport.SecureOutbound(ctx, raw, p)
	if err != nil {
		return nil, err
	}
	return t.finish(ctx, raw, c, func(key ed25519.PublicKey) error {
		err := greet(c, t.links.cred, key, "", linkProto, nil)
		return err
	})
}

// finish calls hellos with the public key of the other end of c. On success it records the peer in
// t.links.
func (t *certified) finish(ctx context.Context, raw net.Conn, c sec.SecureConn, hellos func(key ed25519.PublicKey) error) (sec.SecureConn, error) {
	key, err := rawEd25519(c.RemotePublicKey())
	if err == nil {
		err = tuneTCP(raw)
	}
	if err == nil {
		stop := interruptible(ctx, raw)
		err = stop(hellos(key))
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	t.links.add(c.RemotePeer())
	return c, nil
}

// links has the peers that have shown a valid certificate in a handshake.
type links struct {
	cred Credentials
	m    sync.Map // peer.ID → struct{}
}

func (l *links) add(p peer.ID)      { l.m.Store(p, struct{}{}) }
func (l *links) has(p peer.ID) bool { _, ok := l.m.Load(p); return ok }

// gater accepts members only. The resource manager limits connections that have not shown a
// certificate, both in total (transient scope) and per address.
type gater struct{ links *links }

// InterceptPeerDial implements connmgr.ConnectionGater. It allows every peer, because Net.Dial
// checks membership.
func (g *gater) InterceptPeerDial(peer.ID) bool { return true }

// InterceptAddrDial implements connmgr.ConnectionGater.
func (g *gater) InterceptAddrDial(peer.ID, ma.Multiaddr) bool { return true }

// InterceptAccept implements connmgr.ConnectionGater.
func (g *gater) InterceptAccept(network.ConnMultiaddrs) bool { return true }

// InterceptSecured implements connmgr.ConnectionGater.
func (g *gater) InterceptSecured(_ network.Direction, p peer.ID, _ network.ConnMultiaddrs) bool {
	return g.links.has(p)
}

// InterceptUpgraded implements connmgr.ConnectionGater.
func (g *gater) InterceptUpgraded(c network.Conn) (bool, control.DisconnectReason) {
	return g.links.has(c.RemotePeer()), 0
}
