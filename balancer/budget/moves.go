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
	// A move of more than largeMove waits until no young process has left for streamPause, but at most for longestStream.
	largeMove, streamPause, longestStream = time.Second, 3 * time.Second, time.Minute
)

// Moves grants turns to the moves from a home. It keeps no queue: the policy chooses process and target when a
// turn is free.
type Moves struct {
	running map[id.Process]time.Duration
	wanted  bool
	// The present stream of young processes has begun to leave at the time first, and its last one at the time last.
	first, last time.Duration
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

// Yields reports whether a move of this size lets young processes go first. These would fill their memory while they
// wait for it.
func (m *Moves) Yields(size, now time.Duration) bool {
	return size > largeMove && m.last > 0 && now-m.last < streamPause && now-m.first < longestStream
}

// Young records that a process leaves at its start.
func (m *Moves) Young(size, now time.Duration) {
	if size > smallMoves {
		return
	}
	if m.last == 0 || now-m.last >= streamPause {
		m.first = now
	}
	m.last = now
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
