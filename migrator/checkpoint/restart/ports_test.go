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
