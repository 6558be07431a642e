package homeend

import (
	"time"

	"mosix/homeproxy/ledger"
	"mosix/internal/id"
)

// saveTime is how long a due truncation waits for further writes to its file.
const saveTime = 200 * time.Millisecond

// splitSave is a save whose truncation is due, although its end may be missing in the copy.
type splitSave struct {
	at    int64 // position of the truncation
	cut   int64 // of the copy that has made it due
	timed bool  // saveTime has passed
	grows bool  // writes have followed that cut
	over  bool  // it waits no longer
}

// awaitsSave reports whether the oldest held call is a due truncation that waits for the rest of its save. It waits
// for one further copy at most, and only while nothing waits for the outbox.
func (m *Machine) awaitsSave() bool {
	g := m.guard
	e, due := g.Due()
	if !due || !e.Empties() || g.writer != nil || g.IsReleased() || g.hurried > 0 || m.taking {
		return false
	}
	if g.save == nil || g.save.at != e.At {
		s := &splitSave{at: e.At, cut: g.copy.Cut}
		g.save = s
		m.process.After(saveTime, func() {
			s.timed = true
			m.attend()
		})
	}
	s := g.save
	if s.over || s.cut != g.copy.Cut {
		return false
	}
	if s.grows {
		return true
	}
	state := g.StateOfSave()
	if state == ledger.SaveSplit {
		s.grows = true
		g.wish.raise(Urgent)
	}
	return s.grows || state == ledger.SaveOpen && !s.timed
}

// EmptiedAt is ledger.Ledger.EmptiedAt.
func (m *Machine) EmptiedAt(tid id.HomePID, fd int32) int64 {
	if m.guard == nil {
		return 0
	}
	return m.guard.EmptiedAt(tid, fd)
}
