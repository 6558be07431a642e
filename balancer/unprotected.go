package balancer

import (
	"math/rand/v2"
	"time"

	"mosix/balancer/budget"
)

// SpeedupUnprotected returns how many times as fast c would run on the node to which policy p would send it without
// protection. It returns 0 unless only protection keeps c at its home h. last describes its last stay as a guest.
func SpeedupUnprotected(p Policy, v View, c Candidate, h budget.Home, last budget.Process, now time.Duration, rng *rand.Rand) float64 {
	v.Attempts = nil // they only delay a move
	v.Processes = []Candidate{c}
	_, leaves, _ := WhyNot(p, v, c.Process, now, rng)
	if !c.Protection.On || leaves && !last.WaitsForCopies() {
		return 0
	}
	c.Protection.On = false
	c.Talk *= 1 - last.CopyPart
	c.Charged, v.Budget = h.WithoutCopies(c.Charged)
	v.Processes = []Candidate{c}
	m, leaves, _ := WhyNot(p, v, c.Process, now, rng)
	if !leaves {
		return 0
	}
	to := v.node(m.To)
	g := gain(v.Self, v.Self.Mean, to, to.Load, c.ReadyLast)
	return g.here / (g.there + c.wait(to))
}
