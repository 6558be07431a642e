package stay

import (
	"maps"
	"slices"
	"time"

	"mosix/internal/id"
)

// gatherTime delays the report of an outage, because the guests of one host fall silent at different times.
const gatherTime = 2500 * time.Millisecond

// News decides when users are told that a host is silent, and that it answers again. It outlasts
// the stays on that host.
type News struct {
	since    map[id.Node]Time // the first look at each present outage
	reported map[id.Node]bool // users know of that outage
	missed   map[id.Node]bool // the last report says that the host is silent
}

// NewNews returns a News that has reported nothing.
func NewNews() *News {
	return &News{since: map[id.Node]Time{}, reported: map[id.Node]bool{}, missed: map[id.Node]bool{}}
}

// Look returns the hosts to report now. outages lists the host of each View.Outage. isAlive asks gossip.
func (n *News) Look(outages []id.Node, isAlive func(id.Node) bool, now Time) (silent, answering []id.Node) {
	for _, host := range outages {
		if n.since[host] == 0 {
			n.since[host] = now
		}
		if !n.reported[host] && now-n.since[host] > gatherTime {
			n.reported[host] = true
			n.missed[host] = true
			silent = append(silent, host)
		}
	}
	for host := range n.since {
		if !slices.Contains(outages, host) {
			delete(n.since, host)
			delete(n.reported, host)
		}
	}
	// An outage can end before gossip finds the host alive: its guests attach, or are lost.
	for _, host := range slices.Sorted(maps.Keys(n.missed)) {
		if n.since[host] == 0 && isAlive(host) {
			delete(n.missed, host)
			answering = append(answering, host)
		}
	}
	return silent, answering
}
