package shadow

import (
	"time"

	"mosix/internal/abi"
	"mosix/migrator/freeze"
)

// left returns the remaining socket timeout of the interrupted call j, or 0 if the socket has no
// timeout.
func (s *Shadow) left(j *job) time.Duration {
	form := abi.TimeoutOf(uint64(j.nr))
	fd := int(int32(uint32(j.args[0])))
	if form != abi.TimeoutReceive && form != abi.TimeoutSend {
		return 0
	}
	d := freeze.SocketTimeout(s.PID, s.pidfd, fd, form == abi.TimeoutSend)
	if d == 0 {
		return 0
	}
	return max(d-time.Since(j.started), time.Microsecond)
}
