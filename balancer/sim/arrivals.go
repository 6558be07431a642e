package sim

import (
	"math/rand/v2"
	"time"
)

// arrivals generates the random jobs. They depend only on the seed, so all policies get the same
// jobs.
type arrivals struct {
	conf                     *Config
	rate                     float64 // jobs per second
	when, where, what, bytes *rand.Rand
}

func newArrivals(c *Config) *arrivals {
	stream := func(n uint64) *rand.Rand { return rand.New(rand.NewPCG(c.Seed, 1000+n)) }
	return &arrivals{conf: c, rate: c.Rho * c.power() / c.Lifetime.Mean(), when: stream(1), where: stream(2), what: stream(3), bytes: stream(4)}
}

// gap returns the time until the next arrival, for a Poisson process.
func (a *arrivals) gap() time.Duration {
	return time.Duration(a.when.ExpFloat64() / a.rate * 1e9)
}

// home returns the index of a random home node for a job. A node's probability is proportional to
// its capacity.
func (a *arrivals) home() int {
	if len(a.conf.Speeds) == 1 && len(a.conf.CPUs) == 1 {
		return a.where.IntN(a.conf.Nodes)
	}
	at := a.where.Float64() * a.conf.power()
	for i := range a.conf.Nodes {
		if at -= a.conf.capacity(i).Value(); at < 0 {
			return i
		}
	}
	return a.conf.Nodes - 1
}

// draw returns job number n, with random work and memory. home is the index of its home node.
func (a *arrivals) draw(n, home int) *job {
	w := a.conf.Lifetime.Draw(a.what)
	return &job{n: n, homeIndex: home, work: w, left: w, bytes: uint64(a.conf.Memory.Draw(a.bytes))}
}
