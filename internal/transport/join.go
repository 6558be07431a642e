package transport

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"net"
	"time"
)

// A new machine asks to join the cluster on the port for moves, with its own ALPN protocol. It gets
// no other access.

const (
	joinALPN = "mosix-join/1"
	joinTime = 15 * time.Second // time limit for the whole exchange
)

// Doorkeeper serves a machine that wants to join. The machine has authenticated with the public key
// in key. A Doorkeeper must not close c.
type Doorkeeper func(c net.Conn, key ed25519.PublicKey)

// DialToJoin connects to the node at addr, to ask it for admission. key is the private key of this
// machine. DialToJoin returns the public key that the other end has authenticated with. The caller
// must check that this key belongs to the expected node.
func DialToJoin(ctx context.Context, addr string, key ed25519.PrivateKey) (net.Conn, ed25519.PublicKey, error) {
	conf, err := tlsConfig(key)
	if err != nil {
		return nil, nil, err
	}
	conf.NextProtos = []string{joinALPN}
	raw, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, nil, err
	}
	c := tls.Client(raw, conf)
	stop := interruptible(ctx, raw)
	if err = stop(c.HandshakeContext(ctx)); err == nil {
		err = c.SetDeadline(time.Now().Add(joinTime))
	}
	var other ed25519.PublicKey
	if err == nil {
		other, err = peerKey(c.ConnectionState())
	}
	if err != nil {
		raw.Close()
		return nil, nil, err
	}
	return c, other, nil
}

// join serves c and returns true if the other end has negotiated joinALPN. Otherwise it returns
// false.
func (d *direct) join(c *tls.Conn, key ed25519.PublicKey) bool {
	if c.ConnectionState().NegotiatedProtocol != joinALPN {
		return false
	}
	if err := c.SetDeadline(time.Now().Add(joinTime)); err == nil && d.net.join != nil {
		d.net.join(c, key)
	}
	return true
}
