package transport

import (
	"github.com/libp2p/go-libp2p/core/network"
	rcmgr "github.com/libp2p/go-libp2p/p2p/host/resource-manager"
	"github.com/libp2p/go-libp2p/x/rate"
)

const (
	maxStreamsOfPeer = 256
	maxConnsOfPeer   = 8 // more than 1, because both nodes may dial at the same time, and a dead connection is noticed late
)

// newLimits returns libp2p's resource manager with limits for a cluster. libp2p's defaults are made
// for a public network, and allow few connections on a machine with little memory. They also allow
// only 8 connections from one IPv6 network, and one new connection per address every 5 seconds.
// Here each member has its own limits, and there is no total limit for members. A connection counts
// in the transient scope until its peer has shown a certificate.
func newLimits() (network.ResourceManager, error) {
	const ofAddress = maxHalfOpenOfHost + maxConnsOfPeer
	ofPeer := rcmgr.ResourceLimits{
		Conns: maxConnsOfPeer, ConnsInbound: maxConnsOfPeer, ConnsOutbound: maxConnsOfPeer, FD: maxConnsOfPeer,
		Streams: 2 * maxStreamsOfPeer, StreamsInbound: maxStreamsOfPeer, StreamsOutbound: maxStreamsOfPeer,
		Memory: 64 << 20,
	}
	members := rcmgr.ResourceLimits{
		Conns: rcmgr.Unlimited, ConnsInbound: rcmgr.Unlimited, ConnsOutbound: rcmgr.Unlimited, FD: rcmgr.Unlimited,
		Streams: rcmgr.Unlimited, StreamsInbound: rcmgr.Unlimited, StreamsOutbound: rcmgr.Unlimited,
	}
	l := rcmgr.PartialLimitConfig{
		System:              members,
		Transient:           rcmgr.ResourceLimits{ConnsInbound: maxHalfOpen, Conns: 2 * maxHalfOpen, StreamsInbound: 1024, Streams: 2048, FD: 2 * maxHalfOpen},
		ProtocolDefault:     members,
		ProtocolPeerDefault: ofPeer,
		PeerDefault:         ofPeer,
	}
	return rcmgr.NewResourceManager(rcmgr.NewFixedLimiter(l.Build(rcmgr.DefaultLimits.AutoScale())), rcmgr.WithMetricsDisabled(),
		rcmgr.WithConnRateLimiters(&rate.Limiter{}),
		rcmgr.WithLimitPerSubnet([]rcmgr.ConnLimitPerSubnet{{PrefixLength: 32, ConnCount: ofAddress}}, []rcmgr.ConnLimitPerSubnet{{PrefixLength: 128, ConnCount: ofAddress}}))
}
