package node

import (
	"slices"

	"mosix/balancer"
	"mosix/balancer/budget"
	"mosix/balancer/leave"
	"mosix/internal/id"
)

// The moves of the balancer take turns on home's link. Moves by command do not wait.

// noTurn is the reason for which a move that would pay does not begin.
const noTurn = "other moves fill the link of this node"

// hasTurn reports whether a further process of this home may leave now.
func (b *balance) hasTurn() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.turns.HasTurn()
}

// admitsYoung reports whether a new process with so much memory may leave now.
func (b *balance) admitsYoung(bytes uint64) bool {
	size := budget.LinkTime(bytes, b.links.own())
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.turns.Admits(size, true, now())
}

// takeTurnLocked gives a turn to the move m if one is free. bandwidth is that of home's link.
func (b *balance) takeTurnLocked(m balancer.Move, bandwidth float64) bool {
	if m.Process.Home != b.name {
		return true
	}
	size := budget.LinkTime(m.Offer.Bytes, bandwidth)
	if !m.Offer.Relief && !b.turns.Admits(size, m.Offer.Birth, now()) {
		return false
	}
	if m.Offer.Birth {
		b.turns.Young(size, now())
	}
	b.turns.Begin(m.Process, size, now())
	return true
}

// endTurnLocked follows each attempt to move p.
func (b *balance) endTurnLocked(p id.Process) {
	b.candidates = slices.DeleteFunc(slices.Clone(b.candidates), func(c balancer.Candidate) bool { return c.Process == p })
	if b.turns.End(p) {
		poke(b.turnFree)
	}
}

// recentView is like view with the processes of the last period. It only applies the rules again, because
// these can limit how many are away.
func (b *balance) recentView() balancer.View {
	v := b.nodes()
	b.mu.Lock()
	v.Processes = slices.Clone(b.candidates)
	b.mu.Unlock()
	for i, c := range v.Processes {
		if c.Process.Home == b.name && c.Unmovable == "" {
			v.Processes[i].Unmovable = b.permits.mayLeave(c.Process, leave.Out, b.rules.For(c.Process), &v).Why()
		}
	}
	return v
}
