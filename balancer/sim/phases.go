package sim

import (
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
)

// Phase is a part of a job's life. Its rates are per second of work.
type Phase struct {
	Work   float64 // CPU seconds of a standard processor
	Reads  float64 // the calls that /proc counts, without Writes
	Calls  float64 // all calls for which a guest waits, without Writes
	Writes float64 // each forces a copy of a protected guest
	Forks  bool    // it ends with a call for which a guest comes home
}

// habits has the calls of a job, and what its home has learned from them.
type habits struct {
	phases  []Phase // the present one, and those to come; empty: Config.Calls holds
	counted float64 // the work up to which the totals count
	reads   float64
	writes  float64
	stay    agent.Stay // the present one, while it is away
	account agent.Account
	rested  time.Duration // at home before that stay
	called  bool          // it last came home for a call
	loads   bool          // see agent.Young.Loads
}

func (c *cluster) phaseOf(j *job) Phase {
	if len(j.phases) > 0 {
		return j.phases[0]
	}
	return Phase{Reads: c.conf.Calls, Calls: c.conf.Calls}
}

// traffic returns the totals of j, which has done so much work.
func (c *cluster) traffic(j *job, work float64) agent.Traffic {
	more := max(work-j.counted, 0)
	j.counted, j.reads = j.counted+more, j.reads+more*c.phaseOf(j).Reads
	j.writes += more * c.phaseOf(j).Writes
	j.stay.CPU += time.Duration(more * 1e9)
	j.stay.Waited += time.Duration(more * j.waits * 1e9)
	return agent.Traffic{Calls: uint64(j.reads) + uint64(j.writes), Writes: uint64(j.writes), Waited: j.stay.Waited, Guessed: len(j.phases) > 0 && j.at == j.home}
}

// waitsOn returns job.waits for the node n.
func (c *cluster) waitsOn(n *node, j *job) float64 {
	if n == j.home {
		return 0
	}
	phase := c.phaseOf(j)
	return c.link(n, j.home).Wait(balancer.Rates{Calls: phase.Calls + phase.Writes}) + c.copying(j, n)
}

// nextPhase continues j on n, whose phase has ended. It returns false after the last one.
func (c *cluster) nextPhase(n *node, j *job) bool {
	if len(j.phases) < 2 {
		return false
	}
	c.traffic(j, j.work)
	forks := j.phases[0].Forks
	j.phases = j.phases[1:]
	j.left, j.work, j.waits = j.phases[0].Work, j.work+j.phases[0].Work, c.waitsOn(n, j)
	if n.add(j); forks && n != j.home {
		n.agent.Ended(j.id, 1, n.clock())
		c.move(j, j.home, func(arrived bool) {
			if j.called = arrived; arrived && j.home.nursery != nil {
				j.home.agent.Began(j.id, j.home.clock())
				j.home.nursery.lookSoon()
			}
		})
	}
	return true
}

// account notes that j has moved in the time took, as its home would.
func (c *cluster) account(j *job, from, to *node, took time.Duration) {
	c.traffic(j, j.work-j.left)
	if j.called = false; from == j.home {
		j.stay, j.rested = agent.Stay{Moves: took}, c.now-j.arrived
		j.account.Price = 2 * took
		return
	}
	if j.stay.Moves, j.stay.Length = j.stay.Moves+took, j.stay.Length+c.now-took-j.arrived; to == j.home {
		j.account.Add(j.stay, j.rested)
	}
}
