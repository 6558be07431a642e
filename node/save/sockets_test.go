package save

import (
	"syscall"
	"testing"

	"mosix/internal/kern"
	"mosix/migrator/checkpoint"
)

// Bytes that arrive between the looks at the two ends are in neither.
func TestBytesBetweenTheEnds(t *testing.T) {
	end := func(own, peer int, sent, received uint64) socket {
		return socket{opening: &opening{}, SocketState: kern.SocketState{Domain: syscall.AF_INET, Type: syscall.SOCK_STREAM, Protocol: syscall.IPPROTO_TCP,
			Own: &syscall.SockaddrInet4{Port: own}, Peer: &syscall.SockaddrInet4{Port: peer}, Sent: sent, Received: received}}
	}
	for received, want := range map[uint64]int{4: 1, 9: 0} {
		f := files{job: &checkpoint.Job{Sockets: make([]checkpoint.Socket, 2)}, frozen: true, outside: &outside{}, sockets: []socket{end(1, 2, 0, received), end(2, 1, 9, 0)}}
		if f.finishSockets(); len(f.refusals) != want {
			t.Errorf("%d of 9 bytes have arrived: %v", received, f.refusals)
		}
	}
}
