package transport_test

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/test"
	ma "github.com/multiformats/go-multiaddr"

	"mosix/internal/transport"
)

// A thousand members of one network can connect at the same time, also on a machine with little
// memory. Strangers cannot use up these connections.
func TestLimits(t *testing.T) {
	const members = 1000
	for _, network4 := range []bool{true, false} {
		rc, err := transport.NewLimits()
		if err != nil {
			t.Fatal(err)
		}
		defer rc.Close()
		open := func(n int) (network.ConnManagementScope, error) {
			addr := fmt.Sprintf("/ip6/fd00::%x/tcp/1000", n)
			if network4 {
				addr = fmt.Sprintf("/ip4/10.0.%d.%d/tcp/1000", n/250, n%250+1)
			}
			return rc.OpenConnection(network.DirInbound, true, ma.StringCast(addr))
		}
		for n := range members {
			c, err := open(n)
			if err != nil {
				t.Fatalf("connection %d: %v", n, err)
			}
			p, err := test.RandPeerID()
			if err != nil {
				t.Fatal(err)
			}
			if err := c.SetPeer(p); err != nil {
				t.Fatalf("member %d: %v", n, err)
			}
		}
		strangers := 0
		for ; strangers < members; strangers++ {
			if _, err := open(members + strangers); err != nil {
				break
			}
		}
		if strangers == members {
			t.Error("any number of strangers may begin a handshake")
		}
		host := 0
		for ; host < members; host++ {
			c, err := open(1)
			if err != nil {
				break
			}
			p, _ := test.RandPeerID()
			if err := c.SetPeer(p); err != nil {
				break
			}
		}
		if host == members {
			t.Error("any number of connections may come from one address")
		}
	}
}

// A connection without streams is closed after some time. The next request opens a new one.
func TestIdleConnectionsEnd(t *testing.T) {
	l := newLoopback(t)
	a, b := l.Node("a"), l.Node("b")
	b.Handle(transport.ProtoControl, func(c transport.Conn) {
		buf := make([]byte, 1)
		_, _ = c.Read(buf)
		_, _ = c.Write(buf)
		c.Close()
	})
	open := func() transport.Conn {
		t.Helper()
		c, err := a.Dial(context.Background(), "b", transport.ProtoControl)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	ask := func(c transport.Conn) {
		t.Helper()
		if _, err := c.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		c.Close()
	}
	c := open()
	late := time.Now().Add(2 * transport.IdleMost)
	if n := a.CloseIdle(late); n != 1 {
		t.Fatalf("%d connections while a stream is open", n)
	}
	ask(c)
	if n := a.CloseIdle(late.Add(transport.IdleMost / 2)); n != 1 {
		t.Errorf("%d connections, used a moment ago", n)
	}
	if n := a.CloseIdle(late.Add(2 * transport.IdleMost)); n != 0 {
		t.Errorf("%d connections are open without use", n)
	}
	ask(open())
}

// A member is reached only if both of its ports accept connections.
func TestProbe(t *testing.T) {
	l := newLoopback(t)
	a := l.Node("a")
	l.Node("b")
	if err := a.Probe(t.Context(), "b"); err != nil {
		t.Error(err)
	}
	port := closedPort(t)
	good := l.addrs["b"]
	for _, bad := range []transport.Address{{Host: good.Host, P2P: port, Direct: good.Direct}, {Host: good.Host, P2P: good.P2P, Direct: port}} {
		l.mu.Lock()
		l.addrs["b"] = bad
		l.mu.Unlock()
		if err := a.Probe(t.Context(), "b"); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("TCP port %d", port)) {
			t.Errorf("%+v: %v", bad, err)
		}
	}
}

// closedPort returns a TCP port of 127.0.0.1 that refuses connections. A socket that does not listen
// keeps other tests from getting it.
func closedPort(t *testing.T) int {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Close(fd) })
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	address, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	return address.(*syscall.SockaddrInet4).Port
}
