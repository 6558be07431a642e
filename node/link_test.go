package node

import (
	"net"
	"testing"

	"mosix/internal/id"
	"mosix/node/api"
)

// pipeEnd is one end of a net.Pipe as a stream between nodes.
type pipeEnd struct{ net.Conn }

func (pipeEnd) Peer() id.Node { return "n2" }

func TestLinkIsMeasured(t *testing.T) {
	a, b := net.Pipe()
	go serveLink(pipeEnd{b})
	defer a.Close()
	l, err := measureLink(pipeEnd{a}, linkOrder{Pings: 3, Bytes: linkBuffer + 5})
	if err != nil || len(l.RoundTripsUS) != 3 || l.StreamMS <= 0 {
		t.Fatalf("%+v, %v", l, err)
	}
	for _, us := range l.RoundTripsUS {
		if us <= 0 {
			t.Errorf("a round trip of %g us", us)
		}
	}
}

func TestLinkOrderIsLimited(t *testing.T) {
	a, b := net.Pipe()
	go serveLink(pipeEnd{b})
	defer a.Close()
	if _, err := measureLink(pipeEnd{a}, linkOrder{Pings: 1, Bytes: api.MaxLinkBytes + 1}); err == nil {
		t.Error("a stream above the limit was accepted")
	}
}

func FuzzLinkOrder(f *testing.F) {
	f.Add(linkOrder{Pings: 7, Bytes: 1 << 20}.encode())
	f.Add(linkOrder{Pings: api.MaxLinkPings + 1}.encode())
	f.Add([]byte("GET / HTTP/1.0\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		o, err := decodeLinkOrder(b)
		if err != nil {
			return
		}
		if again, err := decodeLinkOrder(o.encode()); err != nil || again != o || o.Pings > api.MaxLinkPings || o.Bytes > api.MaxLinkBytes {
			t.Errorf("%x gave %+v, and that %+v (%v)", b, o, again, err)
		}
	})
}
