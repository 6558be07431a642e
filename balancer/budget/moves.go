package budget

import (
	"time"

	"mosix/internal/id"
)

const (
	// leastMoves lets one move prepare its target while another one sends.
	leastMoves = 2
	// Further moves begin only while those under way need less than smallMoves together. A move that gets less of
	// the link than its process writes would never end.
	smallMoves = 250 * time.Millisecond
	mostMoves  = 8
)

// Moves grants turns to the moves from a home. It keeps no queue: the policy chooses process and target when a
// turn is free.
type Moves struct {
	running map[id.Process]time.Duration
	wanted  bool
}

// HasTurn reports whether a further move may begin.
func (m *Moves) HasTurn() bool {
	var sum time.Duration
	for _, size := range m.running {
		sum += size
	}
	free := len(m.running) < leastMoves || sum < smallMoves && len(m.running) < mostMoves
	m.wanted = m.wanted || !free
	return free
}

// Begin records the move of p.
func (m *Moves) Begin(p id.Process, size time.Duration) {
	if m.running == nil {
		m.running = map[id.Process]time.Duration{}
	}
	m.running[p] = size
}

// End ends the move of p, and reports whether the policy should decide again at once. That is so from the first
// refusal of a turn until no move is under way.
func (m *Moves) End(p id.Process) (again bool) {
	delete(m.running, p)
	again = m.wanted
	m.wanted = m.wanted && len(m.running) > 0
	return again
}
