package shadow

import (
	"os"
	"time"

	"mosix/homeproxy/ledger"
	"mosix/internal/kern"
)

// tellTime is how long Tell waits for a terminal that is stopped.
const tellTime = 100 * time.Millisecond

// Tell writes a line to the descriptor fd of the process, and reports whether that is a terminal.
func (s *Shadow) Tell(fd int32, line string) bool {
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
func (s *Shadow) TellUser(line string) { _ = s.Tell(2, line) || s.Tell(1, line) || s.Tell(0, line) }

// complain writes a line to the standard error of the process, with its user's rights.
func (s *Shadow) complain(line string) {
	s.mu.Lock()
	var f *os.File
	if !s.closed && !s.ended {
		f, _ = kern.PidfdGetfd(s.pidfd, 2, "descriptor of a shadow") // an event reports the line too
	}
	s.mu.Unlock()
	if f == nil {
		return
	}
	_ = kern.InTime(tellTime, func() { // its reader may have stalled
		defer f.Close()
		_ = asOwner(s.PID, func() error { // the disk may be full
			_, err := f.WriteString(line + "\n")
			return err
		})
	})
}
