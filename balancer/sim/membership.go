package sim

import "math"

// These constants model the traffic of memberlist (github.com/hashicorp/memberlist v0.5) in a
// stable cluster. Each second a node sends a ping and gets an answer. Once per interval, it
// exchanges the list of all members with another node. The interval grows with the logarithm of the
// number of members.
const (
	// pingBytes is the size of a ping and its ack. Each has encryption overhead (29), UDP and IP
	// headers (28) and a label (1). Their payloads are 75 and 25 bytes.
	pingBytes     = 2*(29+28+1) + 75 + 25
	pushPullEvery = 15.0     // interval in seconds, as set in gossip/peer
	pushPullScale = 32       // number of members above which the interval grows
	memberBytes   = 96 + 206 // bytes per member: memberlist's fields, plus our signed metadata
)

// membership returns how many bytes per second a node sends for membership in a cluster of n nodes.
func membership(n int) float64 {
	every := pushPullEvery
	if n > pushPullScale {
		every *= math.Ceil(math.Log2(float64(n))-math.Log2(pushPullScale)) + 1
	}
	return pingBytes + 2*float64(n)*memberBytes/every
}
