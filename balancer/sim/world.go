package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"mosix/balancer"
	"mosix/internal/id"
)

// Kinds of faults.
const (
	Crash = "crash" // nodes crash, lose their guests and their own jobs, and reboot
	Cut   = "cut"   // a network partition separates some nodes from the others
	Slow  = "slow"  // the links of some nodes are slow
	Skew  = "skew"  // the clocks of the nodes differ
)

// Fault is a fault to simulate. A Crash hits each node repeatedly, after a mean uptime of Every.
// Cut and Slow begin at the time At. Skew lasts for the whole run.
type Fault struct {
	Kind      string
	Every, At time.Duration
	For       time.Duration // how long it lasts; for Skew, the maximum difference of the clocks
	Share     float64       // for Cut and Slow: fraction of the nodes that are affected, 0 to 1
	Factor    float64       // for Slow: factor by which links are slower
}

// ParseFaults parses a list of faults, separated by commas: crash:EVERY:FOR, cut:AT:FOR:SHARE,
// slow:AT:FOR:SHARE:FACTOR, skew:MOST.
func ParseFaults(s string) ([]Fault, error) {
	if strings.TrimSpace(s) == "" {
		return nil, nil
	}
	var out []Fault
	for word := range strings.SplitSeq(s, ",") {
		f, err := parseFault(strings.TrimSpace(word))
		if err != nil {
			return nil, fmt.Errorf("%q: %w: want crash:EVERY:FOR, cut:AT:FOR:SHARE, slow:AT:FOR:SHARE:FACTOR or skew:MOST, such as cut:5m:30s:0.5", word, err)
		}
		out = append(out, f)
	}
	return out, nil
}

func parseFault(s string) (f Fault, err error) {
	part := strings.Split(s, ":")
	f.Kind = part[0]
	want, ok := map[string]int{Crash: 2, Cut: 3, Slow: 4, Skew: 1}[f.Kind]
	if !ok {
		return f, fmt.Errorf("unknown fault %q", f.Kind)
	}
	if len(part) != want+1 {
		return f, fmt.Errorf("it has %d values, and %s needs %d", len(part)-1, f.Kind, want)
	}
	into := map[string][]any{Crash: {&f.Every, &f.For}, Cut: {&f.At, &f.For, &f.Share}, Slow: {&f.At, &f.For, &f.Share, &f.Factor}, Skew: {&f.For}}
	for i, p := range into[f.Kind] {
		switch p := p.(type) {
		case *time.Duration:
			if *p, err = time.ParseDuration(part[i+1]); err == nil && *p <= 0 {
				err = fmt.Errorf("%s is not above 0", part[i+1])
			}
		case *float64:
			if *p, err = strconv.ParseFloat(part[i+1], 64); err == nil && !(*p > 0) {
				err = fmt.Errorf("%s is not above 0", part[i+1])
			}
		}
		if err != nil {
			return f, err
		}
	}
	if f.Share > 1 {
		return f, fmt.Errorf("the share %g is above 1", f.Share)
	}
	return f, nil
}

const (
	detected = 5 * time.Second  // time until all nodes know of a crash, as with memberlist on a LAN
	lease    = 10 * time.Minute // how long a guest runs without contact with its home
	unheard  = time.Second      // timeout for answers
)

// trouble schedules the faults, and the arrivals of owners.
func (c *cluster) trouble() {
	// Faults have a separate random source, so all policies get the same faults.
	rng := rand.New(rand.NewPCG(c.conf.Seed, 2000))
	for _, f := range c.conf.Faults {
		switch f.Kind {
		case Crash:
			for _, n := range c.nodes {
				c.crashes(n, f, rng)
			}
		case Cut:
			c.sides++
			side, some := c.sides, c.some(f.Share, rng)
			c.during(f, func(on bool) {
				for _, n := range some {
					if n.side = 0; on {
						n.side = side
					}
				}
				if on {
					c.after(lease, func() { c.expire(side) })
				}
			})
		case Slow:
			some := c.some(f.Share, rng)
			c.during(f, func(on bool) {
				for _, n := range some {
					if n.slow = 1; on {
						n.slow = f.Factor
					}
				}
			})
		case Skew:
			for _, n := range c.nodes {
				n.skew = time.Duration(rng.Float64() * float64(f.For))
			}
		}
	}
	if o := c.conf.Owners; o.Away > 0 {
		for _, n := range c.nodes {
			c.ownerComes(n, rng)
		}
	}
}

func exp(mean time.Duration, rng *rand.Rand) time.Duration {
	return time.Duration(rng.ExpFloat64() * float64(mean))
}

func (c *cluster) during(f Fault, do func(on bool)) {
	c.at(f.At, func() { do(true) })
	c.at(f.At+f.For, func() { do(false) })
}

// some returns a random subset of at least one node. share is the fraction of the nodes to choose.
func (c *cluster) some(share float64, rng *rand.Rand) []*node {
	all := slices.Clone(c.nodes)
	rng.Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
	return all[:max(1, min(len(all), int(share*float64(len(all))+0.5)))]
}

// reach reports whether a and b can send messages to each other.
func (c *cluster) reach(a, b *node) bool { return !a.down && !b.down && a.side == b.side }

// ---- crashes

func (c *cluster) crashes(n *node, f Fault, rng *rand.Rand) {
	c.after(exp(f.Every, rng), func() {
		c.crash(n)
		c.after(f.For, func() {
			n.down, n.dead = false, false
			n.roster.change()
			c.crashes(n, f, rng)
		})
	})
}

// crash stops a node. It kills the jobs that run there, and the jobs that have this node as their
// home.
func (c *cluster) crash(n *node) {
	n.down = true
	n.boots++
	for _, o := range c.nodes {
		for _, j := range slices.Clone(o.jobs) {
			if o == n || j.home == n {
				c.halt(j)
				c.lose(j)
			}
		}
		if o != n && len(o.jobs) == 0 && !o.down {
			c.driver.idle(c, o)
		}
	}
	c.boot(n)
	boots := n.boots
	c.after(detected, func() {
		if n.down && n.boots == boots {
			n.dead = true
			n.roster.change()
		}
	})
}

// orphaned reports whether the home of a job has crashed since its start.
func (j *job) orphaned() bool { return j.home.down || j.home.boots != j.boots }

// lose records that a crash or an expired lease has killed a job. The caller must first remove the
// job from its node.
func (c *cluster) lose(j *job) {
	if j.lost {
		return
	}
	j.lost, j.at = true, nil
	if j.n < c.conf.Jobs {
		c.open--
		c.tally.lost++
	}
}

// expire kills the guests whose home is on the other side of the cut, because their lease has
// ended. If the cut is over, there are none.
func (c *cluster) expire(side int) {
	for _, n := range c.nodes {
		for _, j := range slices.Clone(n.jobs) {
			if (n.side == side) != (j.home.side == side) {
				c.halt(j)
				c.lose(j)
			}
		}
	}
}

// roster is the list of nodes that are not known to be dead.
type roster struct {
	c     *cluster
	alive []id.Node
}

func (r *roster) change() {
	r.alive = r.alive[:0]
	for _, n := range r.c.nodes {
		if !n.dead {
			r.alive = append(r.alive, n.name)
		}
	}
}

// Len implements gossip.Roster.
func (r *roster) Len() int { return len(r.alive) }

// At implements gossip.Roster.
func (r *roster) At(i int) id.Node { return r.alive[i] }

// Has implements gossip.Roster.
func (r *roster) Has(n id.Node) bool {
	x := r.c.byName[n]
	return x != nil && !x.dead
}

// ---- owners

// Owners describes how owners use their machines. With the zero value, they never do.
type Owners struct {
	Away time.Duration // average time that an owner is away
	Here time.Duration // average time that an owner is present
}

func (c *cluster) ownerComes(n *node, rng *rand.Rand) {
	c.after(exp(c.conf.Owners.Away, rng), func() {
		n.present = true
		c.after(exp(c.conf.Owners.Here, rng), func() {
			n.present = false
			c.ownerComes(n, rng)
		})
		if !n.down {
			c.expel(n)
		}
	})
}

// expel sends the guests of n home, like mosixd, and records how long they took to leave.
func (c *cluster) expel(n *node) {
	began, open := c.now, 0
	open = c.sendHome(n, func(moved bool) {
		if !moved {
			return
		}
		if open--; open == 0 {
			c.tally.left = append(c.tally.left, (c.now - began).Seconds())
		}
	})
}

// sendHome starts to send the guests of n home, and returns their number. It calls done after each move.
func (c *cluster) sendHome(n *node, done func(moved bool)) (count int) {
	for _, j := range slices.Clone(n.jobs) {
		if j.home == n || n.agent.IsLeaving(j.id) {
			continue
		}
		count++
		m := balancer.Move{Process: j.id, To: j.home.name, Offer: balancer.Offer{Process: j.id, From: n.name, Ready: 1, Bytes: j.bytes, Explicit: true}}
		c.transfer(j, j.home, n.agent.Start(m, n.clock()), done)
	}
	return count
}
