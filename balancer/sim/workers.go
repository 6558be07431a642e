package sim

// This file simulates parallel builds and worker pools; see Config.Workers.

const (
	acquainted = 5     // periods of gossip before the workers start
	taskAway   = 0.003 // seconds that a remote worker needs to fetch a task and return its result
)

func (c *cluster) startWorkers() {
	c.began = c.now
	for range c.conf.Workers {
		c.startChild()
	}
}

// startChild starts a process for the next job, if one is left.
func (c *cluster) startChild() {
	if c.started < c.conf.Jobs {
		c.start(c.arrivals.draw(c.started, 0))
	}
}

// nextTask gives the next task to the pool worker j, which runs on n. It returns false if no task
// is left, or if Config.Pool is not set.
func (c *cluster) nextTask(n *node, j *job) bool {
	if !c.conf.Pool || c.started == c.conf.Jobs {
		return false
	}
	if j.left = c.arrivals.draw(c.started, 0).work; n != j.home {
		j.left += taskAway
	}
	j.work += j.left
	c.started++
	c.open--
	n.add(j)
	return true
}
