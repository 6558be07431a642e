package guest

import (
	"fmt"
	"os"
	"sync"

	"mosix/internal/kern"
)

// mostStatusFiles limits the number of status files that stay open for one guest.
const mostStatusFiles = 16

// statusFiles keeps /proc/PID/task/TID/status of some threads open. Many forwarded calls need the
// signal masks in that file. The path lookup would be a large part of the cost of reading it.
type statusFiles struct {
	mu     sync.Mutex
	open   map[int]*os.File // by host TID
	closed bool
}

// read returns the current content of a thread's status file, in buf if it fits. The result is
// empty if the thread has ended.
func (s *statusFiles) read(pid, host int, buf []byte) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.open[host]; f != nil {
		if text := fromStart(f, buf); len(text) > 0 {
			return text
		}
		s.dropLocked(host) // the thread has ended; a new thread may have its TID
	}
	f, err := os.Open(fmt.Sprintf("/proc/%d/task/%d/status", pid, host))
	if err != nil {
		return nil
	}
	if s.open == nil {
		s.open = map[int]*os.File{}
	}
	for other := range s.open {
		if len(s.open) >= mostStatusFiles {
			s.dropLocked(other)
		}
	}
	if s.open[host] = f; s.closed {
		defer s.dropLocked(host)
	}
	return fromStart(f, buf)
}

func fromStart(f *os.File, buf []byte) []byte {
	for {
		if n := kern.ReadStart(f, buf); n < len(buf) {
			return buf[:n]
		}
		buf = make([]byte, 4*len(buf)) // the Groups line can be very long
	}
}

func (s *statusFiles) dropLocked(host int) {
	s.open[host].Close()
	delete(s.open, host)
}

func (s *statusFiles) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for host := range s.open {
		s.dropLocked(host)
	}
}
