package node

import (
	"mosix/balancer"
	"mosix/node/sampler"
)

// This file makes guests give way when the processes of this node need its memory.

// evict returns the decision of balancer.Evict.
func (b *balance) evict(v balancer.View) (d balancer.Decision, done bool) {
	if balancer.Lacks(v.Self) == 0 && v.Self.MemFalls == 0 {
		return d, false // saves a read of /proc for each guest
	}
	var guests []balancer.Candidate
	for _, t := range b.host.Guests() {
		c := b.guestCandidate(t, sampler.Process{PID: t.Guest.PID, RSS: t.Traffic().Resident})
		c.Protection.Grown = c.Bytes - min(c.Bytes, t.CopiedBytes())
		guests = append(guests, c)
	}
	return balancer.Evict(b.policy(), v, guests, now())
}

// isShort implements home.Options.Short.
func (b *balance) isShort() bool {
	_, short := b.memory()
	return short
}

// room implements home.Options.Room.
func (b *balance) room() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.agent == nil { // an adopted process is taken over before the first measurement
		return 0
	}
	return b.agent.Room(now())
}

// surplus implements home.Options.Surplus.
func (b *balance) surplus() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.agent == nil { // as in room
		return 0
	}
	return balancer.Surplus(b.agent.Self("", now()))
}

// yieldToTakeovers reserves the memory for which takeovers wait, and cancels the arrivals of guests.
func (b *balance) yieldToTakeovers() {
	wanted := b.home.WantedMemory()
	b.mu.Lock()
	b.agent.Wanted = wanted
	b.mu.Unlock()
	if wanted > 0 {
		b.callOffArrivals()
	}
}

// offerSpareMemory tells the host how much memory its caches may use.
func (b *balance) offerSpareMemory() {
	spare := b.spareMemory()
	b.host.Spare.Bytes.Store(spare)
	if spare == 0 {
		b.visits.Clear()
	}
}
