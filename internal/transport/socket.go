package transport

import (
	"net"
	"syscall"

	"mosix/internal/kern"
	"mosix/internal/tenth"
)

// socket is the TCP connection of a stream.
type socket struct {
	net.Conn
	wait kern.Linger
	raw  syscall.RawConn // nil: Read does not use the Linger in wait
	out  records
}

// unsentMost limits the bytes of a move that wait in its socket. Beats, and the frames of the freeze,
// wait behind them.
const unsentMost = 256 << 10 / tenth.Divisor

const sockNotSentLow = 0x19 // TCP_NOTSENT_LOWAT, which package syscall does not name

// tune prepares s for a protocol. A failure only makes it slower, or less polite.
func (s *socket) tune(proto string) {
	c, ok := s.Conn.(syscall.Conn)
	if !ok {
		return
	}
	raw, err := c.SyscallConn()
	switch {
	case err != nil:
	case proto == ProtoService: // the calls of a guest often come in quick succession
		s.raw = raw
	default:
		pace(raw)
	}
}

// pace prepares a socket for large transfers.
func pace(raw syscall.RawConn) {
	_ = raw.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, sockNotSentLow, unsentMost)
		// BBR paces by the round trip, so the queues of the link stay short for other users.
		_ = syscall.SetsockoptString(int(fd), syscall.IPPROTO_TCP, syscall.TCP_CONGESTION, "bbr")
	})
}

// Read implements net.Conn.
func (s *socket) Read(b []byte) (int, error) {
	if s.raw == nil {
		return s.Conn.Read(b)
	}
	return s.wait.Read(s.raw, b, s.Conn.Read)
}

// Write implements net.Conn.
func (s *socket) Write(b []byte) (int, error) { return s.out.write(s.Conn, b) }
