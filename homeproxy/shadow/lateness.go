package shadow

import (
	"time"

	"mosix/homeproxy/homeend"
)

// heldCall says when this agent has got a call of the outbox.
type heldCall struct {
	at     time.Time
	output bool
}

// Lateness returns how long the oldest held output has waited, or 0. unread says that no process waits for any of it.
func (s *Shadow) Lateness() (late time.Duration, unread bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.kernel.heldSince {
		if c.output {
			return time.Since(c.at), s.machine.Urgency() < homeend.Soon && !s.machine.HasDue()
		}
	}
	return 0, false
}
