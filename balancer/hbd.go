package balancer

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// HBD is the criterion of Harchol-Balter and Downey (1997, section 5): a process moves if its CPU
// time so far, times the gain, exceeds the cost of the move. It picks one target from gossip alone,
// and does not compare the answers of several nodes.
type HBD struct{ criterion Default }

var _ Policy = HBD{}

// NewHBD returns the policy with its default parameters.
func NewHBD() HBD { return HBD{NewDefault()} }

// Name implements Policy.
func (HBD) Name() string { return "hbd" }

// Decide implements Policy.
func (p HBD) Decide(v View, now time.Duration, rng *rand.Rand) Decision {
	d := p.criterion.processors(v, now, rng)
	for i := range d.Moves {
		d.Moves[i].Ask = nil
	}
	if len(d.Moves) > 1 {
		d.Why = fmt.Sprintf("%d processes move, each to another node", len(d.Moves))
	}
	return d
}
