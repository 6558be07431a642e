package restart

import (
	"net"
	"syscall"
	"testing"

	"mosix/migrator/checkpoint"
)

// TestPortOfClosedConnection: a restart waits for a port that only a closed connection has, but not for a listener.
func TestPortOfClosedConnection(t *testing.T) {
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	s := &checkpoint.Socket{Domain: syscall.AF_INET, Type: syscall.SOCK_STREAM}
	listener, err := bound(s, "")
	must(err)
	must(syscall.Bind(listener, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	must(syscall.Listen(listener, 1))
	own, err := syscall.Getsockname(listener)
	must(err)
	address := checkpoint.AddressOf(own)
	client, err := net.Dial("tcp", string(address))
	must(err)
	defer client.Close()
	server, _, err := syscall.Accept(listener)
	must(err)
	must(syscall.SetsockoptInt(server, syscall.IPPROTO_TCP, syscall.TCP_LINGER2, 2)) // instead of a minute
	must(syscall.Close(server))
	if onlyClosedUse(string(address)) {
		t.Error("it would wait for a listener")
	}
	must(syscall.Close(listener))
	fd, err := boundWhenFree(s, address)
	must(err)
	must(syscall.Close(fd))
}

// TestWarnsOfOtherPorts: a connection within the job keeps its ports, or the user is told.
func TestWarnsOfOtherPorts(t *testing.T) {
	listen := func() (net.Listener, checkpoint.Text) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l, checkpoint.Text(l.Addr().String())
	}
	for _, taken := range []bool{false, true} {
		first, server := listen()
		second, client := listen()
		second.Close()
		if !taken {
			first.Close()
		}
		f := &files{r: &checkpoint.Reader{Manifest: &checkpoint.Manifest{}}, sockets: make([]int, 2)}
		f.r.Sockets = []checkpoint.Socket{
			{Domain: syscall.AF_INET, Type: syscall.SOCK_STREAM, Address: server, Peer: 1},
			{Domain: syscall.AF_INET, Type: syscall.SOCK_STREAM, Address: client, Peer: 0},
		}
		t.Cleanup(f.close)
		if err := f.connect(0); err != nil {
			t.Fatal(err)
		}
		own, err := syscall.Getsockname(f.sockets[0])
		if err != nil {
			t.Fatal(err)
		}
		changed := checkpoint.AddressOf(own) != server
		warned := len(f.warnings) > 0
		if changed != taken || warned != taken {
			t.Errorf("port taken: %v; %s is now %s, with the warnings %q", taken, server, checkpoint.AddressOf(own), f.warnings)
		}
	}
}
