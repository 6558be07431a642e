package balancer

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// Opportunity combines processor and memory use into the opportunity cost of Amir, Awerbuch, Barak,
// Borgstrom and Keren (2000, section 3). With N nodes, each resource of a node costs N to the power
// of its utilisation. The utilisation of processors is the load divided by the highest known load,
// which is rounded up to a power of two.
//
// A process moves to the node on which it adds the least cost, if that is less than its cost here.
// The move must also meet the criterion of Default, unless memory is short here.
type Opportunity struct{ criterion Default }

var _ Policy = Opportunity{}

// NewOpportunity returns the policy with its default parameters.
func NewOpportunity() Opportunity { return Opportunity{NewDefault()} }

// Name implements Policy.
func (Opportunity) Name() string { return "opportunity" }

// Decide implements Policy.
func (p Opportunity) Decide(v View, now time.Duration, rng *rand.Rand) Decision {
	c := p.criterion
	pool, targets, why := c.sides(v, now, rng)
	if len(pool) == 0 {
		return Decision{Why: why}
	}
	d := Decision{Why: why}
	n, most := float64(len(v.Nodes)+1), highest(v)
	scarce := v.Self.MemTotal > 0 && v.Self.MemFree < short(v.Self)
	best := 0.0
	for _, x := range pool {
		bytes := float64(x.Bytes)
		here := price(n, v.Self.Mean/most) - price(n, (v.Self.Mean-v.Self.Capacity().Of(1))/most) +
			price(n, used(v.Self)) - price(n, used(v.Self)-share(bytes, v.Self))
		for _, t := range targets {
			there := price(n, (t.load+t.Capacity().Of(1))/most) - price(n, t.load/most) +
				price(n, used(t.Node)+share(bytes, t.Node)) - price(n, used(t.Node))
			if here-there <= best {
				if d.Why == "" {
					d.Why = fmt.Sprintf("%s stays: its cost is %.2f here and would be %.2f on %s", x.Process, here, there, t.Name)
				}
				continue
			}
			m, no := c.judge(v, x, t, v.Self.Mean, now)
			if room := noRoom(t.Node, x.Bytes); no != "" && scarce && room == "" {
				m, no = relief(v, x, t), ""
			}
			if no != "" {
				d.Why = no
				continue
			}
			best = here - there
			m.Reason = fmt.Sprintf("its cost is %.2f here and %.2f on %s (%d nodes, highest load %.0f); %s", here, there, t.Name, len(v.Nodes)+1, most, m.Reason)
			d.Moves = []Move{m}
		}
	}
	if len(d.Moves) > 0 {
		d.Why = "only one process moves at a time"
	}
	return d
}

// highest returns the smallest power of two that is at least 1 and not below any known load.
func highest(v View) float64 {
	most := v.Self.Mean
	for _, n := range v.Nodes {
		most = math.Max(most, n.Exported)
	}
	return math.Exp2(math.Max(0, math.Ceil(math.Log2(math.Max(most, 1)))))
}

// price returns the cost of a resource with the utilisation u, for n nodes.
func price(n, u float64) float64 { return math.Pow(n, math.Min(math.Max(u, 0), 8)) }

// used returns the fraction of a node's memory that is in use or reserved. It returns 0 if the
// memory is unknown.
func used(n Node) float64 {
	if n.MemTotal == 0 {
		return 0
	}
	return 1 - float64(n.MemFree-min(n.MemFree, n.MemPromised))/float64(n.MemTotal)
}

func share(bytes float64, n Node) float64 {
	if n.MemTotal == 0 {
		return 0
	}
	return bytes / float64(n.MemTotal)
}
