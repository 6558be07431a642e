package sim

import (
	"fmt"
	"math"
	"strings"
	"time"

	"mosix/balancer"
)

// profiles are the links of mosixctl lab up --link, with the bandwidth that TCP reaches on them.
var profiles = map[string]balancer.Link{
	"gige": {RoundTrip: 300 * time.Microsecond, Bandwidth: 940e6 / 8},
	"fast": {RoundTrip: 500 * time.Microsecond, Bandwidth: 94e6 / 8},
	"wifi": {RoundTrip: 4 * time.Millisecond, Bandwidth: 75e6 / 8},
	"vpn":  {RoundTrip: 20 * time.Millisecond, Bandwidth: 27e6 / 8},

	// The lab does not have these.
	"2.5gige": {RoundTrip: 200 * time.Microsecond, Bandwidth: 2350e6 / 8},
	"10gige":  {RoundTrip: 100 * time.Microsecond, Bandwidth: 9400e6 / 8},
}

// LinkNames lists the names of the links.
const LinkNames = "10gige, 2.5gige, gige, fast, wifi or vpn"

// ParseLinks parses LinkNames, separated by commas.
func ParseLinks(s string) (links []balancer.Link, err error) {
	for _, name := range strings.FieldsFunc(s, func(r rune) bool { return r == ',' || r == ' ' }) {
		l, ok := profiles[name]
		if !ok {
			return nil, fmt.Errorf("%q is not known: want %s", name, LinkNames)
		}
		links = append(links, l)
	}
	return links, nil
}

// access returns what Config.Links adds to the link between two nodes.
func (c *cluster) access(a, b *node) balancer.Link {
	all := c.conf.Links
	if len(all) == 0 || a == b {
		return balancer.Link{Bandwidth: math.Inf(1)}
	}
	x, y := all[a.i%len(all)], all[b.i%len(all)]
	return balancer.Link{RoundTrip: max(x.RoundTrip, y.RoundTrip), Bandwidth: min(x.Bandwidth, y.Bandwidth)}
}

// link returns the link between two nodes at this moment.
func (c *cluster) link(a, b *node) balancer.Link {
	delay, bandwidth := c.conf.Latency, c.conf.Bandwidth
	if a.site != b.site {
		delay, bandwidth = c.conf.WANLatency, min(bandwidth, c.conf.WANBandwidth)
	}
	l, slow := c.access(a, b), max(a.slow, b.slow)
	return balancer.Link{RoundTrip: time.Duration(float64(max(2*delay, l.RoundTrip)) * slow), Bandwidth: min(bandwidth, l.Bandwidth) / slow}
}

// delay returns a random delay for a message.
func (c *cluster) delay(from, to *node) time.Duration {
	return time.Duration(float64(c.link(from, to).RoundTrip/2) * (0.5 + c.rng.Float64()))
}

// cost returns how long a move between two nodes stops a job.
func (c *cluster) cost(from, to *node, bytes uint64) time.Duration {
	return balancer.Costs{Fixed: c.conf.Fixed, Bandwidth: c.link(from, to).Bandwidth}.Over(c.access(from, to)).Of(bytes)
}

// newBytes is the memory of a program that has just started.
const newBytes = 1 << 20

// remoteStart returns how long it takes to start a job on another node than its home.
func (c *cluster) remoteStart(home, on *node) time.Duration {
	return balancer.Costs{Fixed: c.conf.RemoteStart}.Over(c.access(home, on)).Of(newBytes)
}

// probe lets n measure the links that are due in its view v, for about as long as mosixd does.
func (c *cluster) probe(n *node, v balancer.View) {
	const bytes, most = 2 << 20, 500 * time.Millisecond
	for spent := time.Duration(0); n.links != nil && spent < most; {
		to := c.byName[n.links.Due(v, n.clock())]
		if to == nil {
			return
		}
		got, took := balancer.Link{}, unheard
		if c.reach(n, to) {
			got = c.link(n, to)
			took = balancer.Costs{}.Over(got).Of(bytes)
		}
		spent += took
		n.links.Probed(to.name, got, n.clock())
	}
}
