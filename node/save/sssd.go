package save

import (
	"bytes"
	"encoding/binary"
	"syscall"

	"mosix/internal/mem"
	"mosix/migrator/checkpoint"
)

// leadsToSSSD reports whether s is a connection that a restart closes; see checkpoint.SSSDSocket.
func (s *socket) leadsToSSSD() bool {
	return s.Domain == syscall.AF_UNIX && s.Type == syscall.SOCK_STREAM && checkpoint.AddressOf(s.Peer) == checkpoint.SSSDSocket
}

// judgeLookups refuses a member that waits for SSSD, because that lookup would fail. The library waits in poll, for
// one descriptor. The registers have these arguments also after an interruption.
func (f *files) judgeLookups(m *member, fds []checkpoint.FD) {
	const pollIn = 1
	for _, fd := range fds {
		file := f.job.Files[fd.File]
		if file.Kind != checkpoint.SocketEnd || !f.sockets[file.Ref].leadsToSSSD() {
			continue
		}
		want := append(binary.LittleEndian.AppendUint32(nil, uint32(fd.N)), pollIn, 0) // the beginning of a struct pollfd
		for _, t := range m.P.Held() {
			have := make([]byte, len(want))
			_, err := m.P.ReadMemory(mem.Addr(t.Regs.RDI), have)
			if err == nil && t.Regs.RSI == 1 && bytes.Equal(have, want) {
				f.refuse(Connection, "It waits for an answer of SSSD; try again.", "fd %d of process %d", fd.N, m.P.PID)
			}
		}
	}
}
