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
	// A move of more than largeMove waits for a stream of young processes.
	largeMove = 2 * smallMoves
)

// Moves grants turns to the moves from a home. It keeps no queue: the policy chooses process and target when a
// turn is free.
type Moves struct {
	running map[id.Process]move
	wanted  bool
	young   stream
}

type move struct{ size, began time.Duration }

// HasTurn reports whether a further move may begin.
func (m *Moves) HasTurn() bool {
	var sum time.Duration
	for _, x := range m.running {
		sum += x.size
	}
	free := len(m.running) < leastMoves || sum < smallMoves && len(m.running) < mostMoves
	m.wanted = m.wanted || !free
	return free
}

// Admits reports whether a move of this size may begin. young says that its process has just begun to compute.
func (m *Moves) Admits(size time.Duration, young bool, now time.Duration) bool {
	return m.HasTurn() && !m.yields(size, now) || young && m.overtakes(size, now)
}

// overtakes reports whether the move of a young process may begin without a turn, because it is so much smaller than
// those under way. It would grow while it waits for them.
func (m *Moves) overtakes(size, now time.Duration) bool {
	const muchLarger = 4
	peers := 0
	for _, other := range m.running {
		if max(other.size, now-other.began) < max(muchLarger*size, largeMove) { // a process may have grown during its move
			peers++
		}
	}
	return size < smallMoves && peers < leastMoves && len(m.running) < 2*leastMoves
}

// yields reports whether a move of this size lets young processes go first. These would fill their memory while they
// wait for it.
func (m *Moves) yields(size, now time.Duration) bool {
	return size > largeMove && m.young.goesFirst(now)
}

// Young records that a process leaves at its start.
func (m *Moves) Young(size, now time.Duration) {
	if size <= smallMoves {
		m.young.add(now)
	}
}

// Begin records the move of p.
func (m *Moves) Begin(p id.Process, size, now time.Duration) {
	if m.running == nil {
		m.running = map[id.Process]move{}
	}
	m.running[p] = move{size, now}
}

// End ends the move of p, and reports whether the policy should decide again at once. That is so from the first
// refusal of a turn until no move is under way.
func (m *Moves) End(p id.Process) (again bool) {
	delete(m.running, p)
	again = m.wanted
	m.wanted = m.wanted && len(m.running) > 0
	return again
}
