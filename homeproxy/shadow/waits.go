package shadow

import (
	"time"

	"mosix/internal/abi"
	"mosix/migrator/freeze"
)

// left returns the rest of the socket's timeout when call j was interrupted; 0 if it has none.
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
