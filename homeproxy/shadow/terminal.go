package shadow

import (
	"time"

	"mosix/homeproxy/ledger"
	"mosix/internal/kern"
)

// tellTime is how long tellOn waits for a terminal that is stopped.
const tellTime = 100 * time.Millisecond

// tellOn writes a line to the descriptor fd of the process, and reports whether that is a terminal.
func (s *Shadow) tellOn(fd int32, line string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.ended {
		return false
	}
	f, err := kern.PidfdGetfd(s.pidfd, int(fd), "descriptor of a shadow")
	if err != nil {
		return false
	}
	if facts, err := kern.CachedOf(f); err != nil || typeOf(facts.Mode, facts.RdevMajor, facts.RdevMinor) != ledger.Terminal {
		f.Close()
		return false
	}
	written := make(chan struct{})
	go func() {
		defer close(written)
		defer f.Close()
		_, _ = f.WriteString(line + "\r\n") // the terminal may have been hung up
	}()
	select {
	case <-written:
	case <-time.After(tellTime):
	}
	return true
}

// TellUser writes a line to the terminal of the process, if a standard descriptor is one.
func (s *Shadow) TellUser(line string) {
	_ = s.tellOn(2, line) || s.tellOn(1, line) || s.tellOn(0, line)
}
