package sim

// fluid runs all jobs on one node that has the processors of all nodes. Its mean slowdown is that
// of an M/M/c queue by Erlang's formula, for any distribution of lifetimes.
type fluid struct{}

func (fluid) begin(*cluster)           {}
func (fluid) place(c *cluster, j *job) { c.run(j, c.nodes[0]) }
func (fluid) idle(*cluster, *node)     {}
func (fluid) gone(*node, *job)         {}

// placer starts each job on the node with the shortest queue, or at its home if that is as good
// (join the shortest queue). If steals is set, a node that becomes idle also takes the running job
// that gains most by a move.
type placer struct{ steals bool }

func (p *placer) begin(*cluster)   {}
func (p *placer) gone(*node, *job) {}

// slowdown returns the slowdown that one more job would have on n.
func slowdown(n *node) float64 {
	return n.capacity.Slowdown(n.capacity.Of(float64(len(n.jobs) + n.booked + 1)))
}

func (p *placer) place(c *cluster, j *job) {
	// A slow link makes a start elsewhere take longer.
	slowdown := func(n *node) float64 {
		if n == j.home {
			return slowdown(n)
		}
		return slowdown(n) + (c.remoteStart(j.home, n)-c.conf.RemoteStart).Seconds()/j.work
	}
	best, least, same := j.home, slowdown(j.home), 1
	for _, n := range c.nodes {
		switch s := slowdown(n); {
		case s < least:
			best, least, same = n, s, 1
		case s == least && best != j.home:
			if same++; c.rng.IntN(same) == 0 {
				best = n
			}
		}
	}
	// The time that the shorter queue saves must exceed the time of a remote start.
	if gain := (slowdown(j.home) - least) * j.work; best != j.home && gain <= c.conf.RemoteStart.Seconds() {
		best = j.home
	}
	best.booked++
	c.startAt(j, best, func() { best.booked-- })
}

func (p *placer) idle(c *cluster, n *node) {
	if !p.steals || n.booked > 0 {
		return
	}
	there := slowdown(n)
	var best *job
	most := 0.0
	for _, o := range c.nodes {
		here := o.capacity.Slowdown(o.capacity.Of(float64(len(o.jobs))))
		if len(o.jobs) < 2 || here <= there {
			continue
		}
		for _, j := range o.jobs {
			// Both the job and the jobs that stay gain time. This assumes that the present queues
			// do not change.
			r := o.remains(j)
			gain := r*(here-there) - c.cost(o, n, j.bytes).Seconds()
			if gain > most {
				best, most = j, gain
			}
		}
	}
	if best == nil {
		return
	}
	n.booked++
	c.move(best, n, func(bool) { n.booked-- })
}
