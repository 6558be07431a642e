package transport

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"mosix/internal/id"
)

const (
	tlsTimeout      = 5 * time.Second
	maxDirectOfPeer = 1024 // maximum number of streams from one member: one for each guest, and a few moves
	directALPN      = "mosix/1"
)

// direct manages the connections for moves and forwarded calls. Each stream has its own TCP
// connection, so it never waits for another stream. The TLS 1.3 certificate carries the node's key.
type direct struct {
	net  *Net
	ln   net.Listener
	conf *tls.Config
	port int
	gate *gate
	wg   sync.WaitGroup

	mu     sync.Mutex
	open   map[*directConn]struct{}
	peers  map[id.Node]int // number of accepted streams by member
	closed bool
}

func listenDirect(ctx context.Context, n *Net, bind string, port int) (*direct, error) {
	conf, err := tlsConfig(n.cred.PrivateKey())
	if err != nil {
		return nil, err
	}
	lc := net.ListenConfig{KeepAliveConfig: keepAlive}
	ln, err := lc.Listen(ctx, "tcp", net.JoinHostPort(bind, strconv.Itoa(port)))
	if err != nil {
		return nil, err
	}
	if n.join != nil {
		conf.NextProtos = append(conf.NextProtos, joinALPN)
	}
	d := &direct{
		net: n, ln: ln, conf: conf, port: ln.Addr().(*net.TCPAddr).Port, gate: newGate(),
		open: make(map[*directConn]struct{}), peers: make(map[id.Node]int),
	}
	d.wg.Go(d.acceptLoop)
	return d, nil
}

// tlsConfig returns the configuration for both client and server. The X.509 certificate only
// transports the key. The mosix certificate in the hello decides whether a node is accepted.
func tlsConfig(key ed25519.PrivateKey) (*tls.Config, error) {
	tmpl := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		NotBefore:    time.Unix(0, 0),
		NotAfter:     time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC), // RFC 5280: no expiry date
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("make the TLS certificate: %w", err)
	}
	return &tls.Config{
		Certificates:           []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{directALPN},
		ClientAuth:             tls.RequireAnyClientCert,
		InsecureSkipVerify:     true, // there is no certificate chain: VerifyConnection and the hello verify the key
		SessionTicketsDisabled: true,
		// Use records of full size from the beginning: a move sends megabytes, and a call fits into
		// one record anyway.
		DynamicRecordSizingDisabled: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			_, err := peerKey(s)
			return err
		},
	}, nil
}

// peerKey returns the public key of the other end. The TLS 1.3 handshake proves that the other end
// has the private key.
func peerKey(s tls.ConnectionState) (ed25519.PublicKey, error) {
	if len(s.PeerCertificates) != 1 {
		return nil, fmt.Errorf("the other end shows %d certificates, want 1", len(s.PeerCertificates))
	}
	key, ok := s.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	if !ok {
		return nil, errors.New("the other end has no Ed25519 key")
	}
	return key, nil
}

func (d *direct) dial(ctx context.Context, to target, proto string) (Conn, error) {
	dialer := net.Dialer{KeepAliveConfig: keepAlive}
	raw, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(to.addr.Host, strconv.Itoa(to.addr.Direct)))
	if err != nil {
		return nil, err
	}
	c, err := d.secure(ctx, raw, to, proto)
	if err != nil {
		raw.Close()
		return nil, err
	}
	return c, nil
}

func (d *direct) secure(ctx context.Context, raw net.Conn, to target, proto string) (*directConn, error) {
	if err := tuneTCP(raw); err != nil {
		return nil, err
	}
	conf := d.conf.Clone()
	conf.NextProtos = []string{directALPN}
	conf.VerifyConnection = func(s tls.ConnectionState) error {
		key, err := peerKey(s)
		if err == nil && !key.Equal(to.key) {
			err = fmt.Errorf("%w: the node at %s has another key than %s", ErrNotMember, raw.RemoteAddr(), to.name)
		}
		return err
	}
	s := &socket{Conn: raw}
	s.tune(proto)
	c := tls.Client(s, conf)
	stop := interruptible(ctx, raw)
	err := c.HandshakeContext(ctx)
	if err == nil {
		err = greet(c, d.net.cred, to.key, to.name, proto, d.net.tolerate)
	}
	if err = stop(err); err != nil {
		return nil, err
	}
	dc := &directConn{Conn: c, socket: s, road: d, peer: to.name}
	if !d.register(dc) {
		return nil, net.ErrClosed
	}
	return dc, nil
}

func (d *direct) acceptLoop() {
	for {
		raw, err := d.ln.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // probably too many open files: wait and try again
			d.net.log.Warn("cannot accept a stream; trying again", "err", err)
			time.Sleep(100 * time.Millisecond)
			continue
		}
		leave, ok := d.gate.enter(raw.RemoteAddr())
		if !ok {
			raw.Close()
			continue
		}
		d.wg.Go(func() { d.serve(raw, leave) })
	}
}

// serve does the handshakes for a new connection, and calls its handler in a new goroutine.
func (d *direct) serve(raw net.Conn, leave func()) {
	defer leave()
	s := &socket{Conn: raw}
	dc := &directConn{Conn: tls.Server(s, d.conf), socket: s, road: d, accepted: true}
	h, err := d.admit(s, dc)
	if err != nil {
		d.net.log.Debug("refused a connection", "road", "direct", "addr", raw.RemoteAddr().String(), "err", err)
		dc.Close()
		return
	}
	go h(dc)
}

func (d *direct) admit(s *socket, dc *directConn) (func(Conn), error) {
	c := dc.Conn
	if err := tuneTCP(s.Conn); err != nil {
		return nil, err
	}
	if !d.register(dc) {
		return nil, net.ErrClosed
	}
	ctx, cancel := context.WithTimeout(context.Background(), tlsTimeout)
	defer cancel()
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	key, err := peerKey(c.ConnectionState())
	if err != nil {
		return nil, err
	}
	if d.join(c, key) {
		return func(c Conn) { c.Close() }, nil
	}
	var h func(Conn)
	_, _, err = welcome(c, d.net.cred, key, d.net.tolerate, func(from id.Node, his hello, late bool) string {
		dc.late = late
		if h = d.net.handler(his.Proto); h == nil || !isDirect(his.Proto) {
			return "unknown protocol " + his.Proto
		}
		if !d.count(dc, from) {
			return fmt.Sprintf("%s has opened %d streams to this node already, the maximum", from, maxDirectOfPeer)
		}
		s.tune(his.Proto)
		return ""
	})
	return h, err
}

// register records c, so that close can close it. It returns false if d is already closed.
func (d *direct) register(c *directConn) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return false
	}
	d.open[c] = struct{}{}
	return true
}

// count counts c as a stream of member from. It returns false if that member is at its limit of
// maxDirectOfPeer streams.
func (d *direct) count(c *directConn, from id.Node) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.peers[from] >= maxDirectOfPeer {
		return false
	}
	d.peers[from]++
	c.peer = from
	return true
}

func (d *direct) forget(c *directConn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.open[c]; !ok {
		return
	}
	delete(d.open, c)
	if c.accepted && c.peer != "" {
		if d.peers[c.peer]--; d.peers[c.peer] == 0 {
			delete(d.peers, c.peer)
		}
	}
}

func (d *direct) drop(node id.Node) {
	d.mu.Lock()
	var with []*directConn
	for c := range d.open {
		if c.peer == node {
			with = append(with, c)
		}
	}
	d.mu.Unlock()
	for _, c := range with {
		c.Close()
	}
}

func (d *direct) close() error {
	d.mu.Lock()
	d.closed = true
	open := slices.Collect(maps.Keys(d.open))
	d.mu.Unlock()
	err := d.ln.Close()
	for _, c := range open {
		c.Close()
	}
	d.wg.Wait()
	return err
}

// directConn is a stream with its own TLS connection. CloseWrite of tls.Conn half-closes it.
type directConn struct {
	*tls.Conn
	socket   *socket
	road     *direct
	peer     id.Node
	accepted bool
	late     bool
}

// Pace prepares a connection for a guest's calls to carry large transfers too.
func (c *directConn) Pace() {
	if c.socket.raw != nil {
		pace(c.socket.raw)
	}
}

// Late reports whether the certificate of the other end was expired or revoked when c was accepted.
func Late(c Conn) bool {
	d, ok := c.(*directConn)
	return ok && d.late
}

// Peer implements Conn.
func (c *directConn) Peer() id.Node { return c.peer }

// Close implements net.Conn.
func (c *directConn) Close() error {
	c.road.forget(c)
	return c.Conn.Close()
}
