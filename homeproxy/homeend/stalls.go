package homeend

import (
	"time"

	"mosix/homeproxy/ledger"
)

// A held write can find its pipe filled by other writers, or its terminal stopped. It is never dropped.

const (
	// stallLook is the time between two looks at a held write that has not ended.
	stallLook = 100 * time.Millisecond
	// StallTime is how long a process that was asked to end waits for a reader.
	StallTime = 3 * stallLook
	// fullPause is the time after which a held write is repeated that has got EAGAIN.
	fullPause = 10 * time.Millisecond
)

// stall is the state of the oldest held call, if that writes to a pipe or a terminal.
type stall struct {
	at      int64 // its position
	waited  time.Duration
	paused  bool // after EAGAIN
	givenUp bool // Process.Relay must write the rest
}

// watchWrite begins to watch the oldest held call e, if it can block.
func (m *Machine) watchWrite(e ledger.Entry) {
	g := m.guard
	if e.NeedsReader() && g.stallOf(e) == nil {
		g.stall = &stall{at: e.At}
		m.lookAgain(g.stall)
	}
}

// stallOf returns the state of the held call e, or nil.
func (g *guard) stallOf(e ledger.Entry) *stall {
	if g.stall != nil && g.stall.at == e.At {
		return g.stall
	}
	return nil
}

// lookAgain helps the write of s if it still waits after stallLook. The calls behind it may be those that would
// empty its pipe, so the pipe is enlarged. They may also end the process, so a signal lets them pass.
func (m *Machine) lookAgain(s *stall) {
	m.process.After(stallLook, func() {
		e, due := m.guard.Due()
		if m.closed || !due || e.At != s.at {
			return
		}
		m.lookAgain(s)
		if m.stopped || e.Type == ledger.Pipe && m.process.Enlarge(e) {
			return
		}
		s.waited += stallLook
		s.givenUp = m.guard.ending && s.waited >= StallTime && m.process.CanRelay(e)
		m.attend()
	})
}

// pauseWrite delays the next attempt of the held write e, which has got EAGAIN.
func (m *Machine) pauseWrite(e ledger.Entry) {
	s := m.guard.stallOf(e)
	s.paused = true
	m.process.After(fullPause, func() {
		s.paused = false
		m.attend()
	})
}
