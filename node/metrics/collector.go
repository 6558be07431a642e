package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"mosix/balancer/budget"
	"mosix/node/api"
)

// nodeCollector turns one Snapshot per scrape into gauges, so that all gauges describe the same
// moment.
type nodeCollector struct {
	who      Identity
	snapshot func() Snapshot
}

var _ prometheus.Collector = (*nodeCollector)(nil)

func gauge(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

var (
	descLoad       = gauge("mosix_load", "Ready processes per unit of capacity over the last period.")
	descMean       = gauge("mosix_load_mean", "The node's own view of its load: rises slowly, falls at once.")
	descUpper      = gauge("mosix_load_exported", "The load that is announced to other nodes: rises at once, falls slowly.")
	descCapacity   = gauge("mosix_capacity_cpus", "CPUs of the node, or its quota, times their speed.")
	descMemTotal   = gauge("mosix_memory_total_bytes", "Memory of the node, or of its cgroup.")
	descMemFree    = gauge("mosix_memory_free_bytes", "Memory of the node, or of its cgroup, that is free.")
	descGuests     = gauge("mosix_guests", "Processes of other homes that run here.")
	descAway       = gauge("mosix_away", "Processes of this home that run elsewhere.")
	descSilent     = gauge("mosix_away_silent", "Processes of this home on a host that does not answer.")
	descPapers     = gauge("mosix_certificate_expiry_timestamp_seconds", "When the certificate of this node ends, in seconds since 1970.")
	descCandidates = gauge("mosix_candidates", "Processes that the balancer may move now.")
	descLocked     = gauge("mosix_locked", "Processes that came home for a system call, and that the balancer leaves there for a while.")
	descInfo       = gauge("mosix_node_info", "Always 1: the name of this node, and the version of its agent.", "node", "version")
	descBlocked    = gauge("mosix_blocked", "1 if the node takes no guests, by mosixctl block.")
	descStay       = gauge("mosix_stays", "1 if the balancer sends none of the node's processes away, by mosixctl stay.")
	descOwner      = gauge("mosix_owner_present", "1 if somebody is at the machine: it takes no guests.")
	descAlone      = gauge("mosix_alone", "1 if this node sees no other node of the cluster alive.")
	descGossip     = gauge("mosix_gossip_messages_total", "Load messages, by direction (sent, received).", "direction")
	descGossipB    = gauge("mosix_gossip_bytes_total", "Bytes of load messages, by direction (sent, received).", "direction")
	descMembers    = gauge("mosix_members", "Nodes of the cluster as membership sees them, by state.", "state")
	descEntryLoad  = gauge("mosix_vector_load", "Load of another node, as received by gossip.", "node")
	descEntryAge   = gauge("mosix_vector_age_seconds", "Age of the entry about another node in the load vector.", "node")
	descBorrowed   = gauge("mosix_borrowed_cpu_seconds_total", "CPU time that processes of this home have used on other nodes.")
	descLent       = gauge("mosix_lent_cpu_seconds_total", "CPU time that guests have used on this node.")
	descSaved      = gauge("mosix_saved_seconds", "Estimated waiting time that this node has saved in all, less moves, calls and repeated work. A loss lowers it. It survives restarts.")

	descUnprotected = gauge("mosix_away_unprotected", "Processes of this home that run elsewhere and have no copy.")
	descBandwidth   = gauge("mosix_link_bytes_per_second", "Bandwidth of the link to another node, once it is measured.", "node")
	descRoundTrip   = gauge("mosix_link_round_trip_seconds", "Round-trip time of the link to another node, once it is measured.", "node")

	descLimit   = gauge("mosix_home_limit", "1 for what limits this home now: copies, calls or moves on its link, the CPU time of its agent, or memory.", "what")
	descLinkUse = gauge("mosix_home_link_ratio", "Part of this home's link that its processes on other nodes have filled recently, by cause (copies, calls).", "cause")

	nodeDescs = []*prometheus.Desc{
		descLoad, descMean, descUpper, descCapacity, descMemTotal, descMemFree, descGuests, descAway, descCandidates, descLocked,
		descInfo, descBlocked, descStay, descOwner, descAlone, descGossip, descGossipB, descSilent, descPapers, descMembers, descEntryLoad, descEntryAge,
		descBorrowed, descLent, descSaved,
		descUnprotected, descBandwidth, descRoundTrip, descLimit, descLinkUse,
	}
)

func (c *nodeCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range nodeDescs {
		ch <- d
	}
}

func (c *nodeCollector) Collect(ch chan<- prometheus.Metric) {
	s := c.snapshot()
	put := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	put(descLoad, s.Load)
	put(descMean, s.Mean)
	put(descUpper, s.Upper)
	put(descCapacity, s.Capacity)
	put(descMemTotal, float64(s.MemTotal))
	put(descMemFree, float64(s.MemFree))
	put(descGuests, float64(s.Guests))
	put(descAway, float64(s.Away))
	put(descSilent, float64(s.Silent))
	put(descUnprotected, float64(s.Unprotected))
	put(descPapers, float64(s.CertificateEnd.Unix()))
	put(descInfo, 1, string(c.who.Node), c.who.Version)
	for d, yes := range map[*prometheus.Desc]bool{descBlocked: s.Blocked, descStay: s.Stay, descOwner: s.Owner, descAlone: s.Alone} {
		v := 0.0
		if yes {
			v = 1
		}
		put(d, v)
	}
	for direction, t := range map[string]Traffic{"sent": s.Sent, "received": s.Received} {
		ch <- prometheus.MustNewConstMetric(descGossip, prometheus.CounterValue, float64(t.Messages), direction)
		ch <- prometheus.MustNewConstMetric(descGossipB, prometheus.CounterValue, float64(t.Bytes), direction)
	}
	ch <- prometheus.MustNewConstMetric(descBorrowed, prometheus.CounterValue, s.Borrowed)
	ch <- prometheus.MustNewConstMetric(descLent, prometheus.CounterValue, s.Lent)
	put(descSaved, s.Saved)
	put(descCandidates, float64(s.Candidates))
	put(descLocked, float64(s.Locked))
	limit, _ := s.Home.Limit()
	for _, what := range budget.Limits() {
		v := 0.0
		if what == limit {
			v = 1
		}
		put(descLimit, v, string(what))
	}
	copies, calls := s.Home.LinkParts()
	put(descLinkUse, copies, string(budget.ByCopies))
	put(descLinkUse, calls, string(budget.ByCalls))
	// Export every state, even with 0 members, so that an alert rule on "dead" need not handle a
	// missing series.
	for _, state := range []string{api.NodeAlive, api.NodeSuspect, api.NodeDead, api.NodeLeft, api.NodeExpired, api.NodeRemoved, api.NodeOtherVersion} {
		put(descMembers, float64(s.Members[state]), state)
	}
	for _, l := range s.Links {
		if l.BytesPerSecond > 0 {
			put(descBandwidth, l.BytesPerSecond, string(l.Node))
		}
		if l.RoundTrip > 0 {
			put(descRoundTrip, l.RoundTrip.Seconds(), string(l.Node))
		}
	}
	for _, e := range s.Vector {
		put(descEntryLoad, e.Load, string(e.Node))
		put(descEntryAge, e.Age.Seconds(), string(e.Node))
	}
}
