package transport

import (
	"net"
	"syscall"

	"mosix/internal/kern"
)

// socket is the TCP connection of a stream.
type socket struct {
	net.Conn
	wait kern.Linger
	raw  syscall.RawConn // nil: Read does not use the Linger in wait
	out  records
}

// forCalls makes s read through kern.Linger. Use it for the system calls of a guest, which often
// come in quick succession.
func (s *socket) forCalls() {
	if c, ok := s.Conn.(syscall.Conn); ok {
		s.raw, _ = c.SyscallConn() // after an error raw is nil, and reads are only slower
	}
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
