package balancer

import (
	"math/rand/v2"
	"time"
)

// Random uses the criterion of Default with gossip only, but chooses the target at random among the
// nodes on which a process gains. It is a baseline: Mitzenmacher (2000, section 3) compares it with
// choosing the best node when information is old.
type Random struct{ criterion Default }

var _ Policy = Random{}

// NewRandom returns the policy with its default parameters.
func NewRandom() Random { return Random{NewDefault()} }

// Name implements Policy.
func (Random) Name() string { return "random" }

// Decide implements Policy.
func (p Random) Decide(v View, now time.Duration, rng *rand.Rand) Decision {
	c := p.criterion
	pool, targets, why := c.sides(v, now, rng)
	if len(pool) == 0 {
		return Decision{Why: why}
	}
	rng.Shuffle(len(targets), func(i, j int) { targets[i], targets[j] = targets[j], targets[i] })
	d := Decision{Why: why}
	for _, t := range targets {
		_, m, no := c.best(v, pool, t, v.Self.Mean, now)
		if no != "" {
			d.Why = no
			continue
		}
		return Decision{Moves: []Move{m}, Why: "only one process moves at a time"}
	}
	return d
}
