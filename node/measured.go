package node

import (
	"slices"
	"time"

	"mosix/gossip/peer"
	"mosix/homeproxy"
	"mosix/internal/id"
	"mosix/internal/release"
	"mosix/migrator/eligible"
	"mosix/node/metrics"
)

// metricLabels returns the constant labels of this agent in /metrics.
func metricLabels(name id.Node) metrics.Identity {
	who := metrics.Identity{Node: name, Version: version(), Refusals: usualRefusals}
	for _, r := range homeproxy.Rows() {
		if r.Class == homeproxy.ComeHome || slices.ContainsFunc(r.Rules, func(x homeproxy.Rule) bool { return x.Class == homeproxy.ComeHome }) {
			who.ComeHomes = append(who.ComeHomes, r.Name)
		}
	}
	return who
}

// version returns the version of this agent.
func version() string { return release.This().Version() }

// usualRefusals are the most common reasons for a refused move. Their counters exist from the start
// of the agent.
var usualRefusals = []string{
	eligible.NotTraceable, eligible.Privileged, eligible.SetID, eligible.Traced, eligible.Undumpable, eligible.Seccomp, eligible.Realtime, eligible.IOUring,
	eligible.DeviceMapping, eligible.SharedMemory, eligible.SharedSpace, eligible.PIDNamespace, eligible.UserNamespace, eligible.CPUFeature, eligible.PIDMax,
	eligible.CgroupLimit, "already-there", "blocked", "guest-limit", "locked", "moving", "off-hours", "owner", "paused", "still-here", "target-refuses",
}

// snapshot returns the current state of this node for /metrics.
func (cs *commands) snapshot() metrics.Snapshot {
	s := metrics.Snapshot{Members: map[string]int{}, CertificateEnd: cs.cluster.ident.Current().Expires}
	cs.balance.describe(&s)
	s.Home = cs.balance.homeFacts()
	gain := cs.past.SinceStart()
	s.Borrowed, s.Lent, s.Saved = gain.BorrowedCPUSeconds, gain.LentCPUSeconds, cs.past.Gains(cs.name).All.SavedSeconds
	s.Silent = cs.home.Silent()
	s.Guests = len(cs.host.Guests())
	own := cs.presence.state()
	s.Blocked = own.Blocked
	s.Stay = own.Stay
	s.Owner = own.Present
	for _, x := range cs.home.All() {
		if x.Where != "" {
			s.Away++
			if x.Copy.At.IsZero() {
				s.Unprotected++
			}
		}
		if time.Now().Before(x.LockedUntil) {
			s.Locked++
		}
	}
	s.Alone = true
	if cs.cluster.peer != nil {
		for _, m := range cs.cluster.peer.Members() {
			s.Members[stateOf(m)]++
			s.Alone = s.Alone && (m.Self || m.State != peer.Alive)
			if !m.Self && m.State == peer.Alive {
				l := cs.links.To(m.Name)
				s.Links = append(s.Links, metrics.Link{Node: m.Name, BytesPerSecond: l.Bandwidth, RoundTrip: l.RoundTrip})
			}
		}
		for _, e := range cs.cluster.peer.View() {
			s.Vector = append(s.Vector, metrics.Entry{Node: e.Node, Load: float64(e.UpperMilli) / 1000, Age: e.Age})
		}
		st := cs.cluster.peer.Stats()
		s.Sent, s.Received = metrics.Traffic{Messages: st.Sent, Bytes: st.SentBytes}, metrics.Traffic{Messages: st.Received, Bytes: st.ReceivedBytes}
	}
	return s
}
