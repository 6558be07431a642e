package node

import (
	"time"

	"mosix/balancer/agent"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/node/host"
	"mosix/node/sampler"
)

// homeTalk measures the reads, writes and forks of a process at home. It returns nil if the process has
// ended, or if the kernel has no I/O accounting.
func (b *balance) homeTalk(p id.Process, s sampler.Process) *agent.Talk {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.talks.Of(p)
	if !t.Holds(s.CPU) {
		b.mu.Unlock()
		io, err := procfs.Default.IO(s.PID)
		b.mu.Lock()
		if err != nil {
			return nil
		}
		t.Look(trafficOf(io, s.Children), s.CPU, now())
	}
	copied := *t
	return &copied
}

// trafficOf returns the totals of a process at home.
func trafficOf(io procfs.IO, forks int) agent.Traffic {
	return agent.Traffic{Calls: io.Calls, Bytes: io.Bytes, Writes: io.Writes, Written: io.Written, Forks: uint64(forks), Guessed: true}
}

// guestTalk measures the traffic of a guest. Its CPU time must be of the same moment, so it is not that of
// the last sample.
func (b *balance) guestTalk(t *host.Tenant) agent.Talk {
	did := t.Guest.Traffic()
	cpu, err := kern.UsedTime(t.Guest.PID)
	if err != nil { // it has ended
		return agent.Talk{}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	x := b.talks.Of(t.Guest.Process)
	x.Look(agent.Traffic{Calls: did.Calls, Bytes: did.Bytes, Forks: did.Births, Waited: did.Waited, Charged: t.Bill().CPU}, cpu, now())
	return *x
}

// talk returns the time of a forwarded call of a guest, and how long the guest waits for home, in
// seconds per second of CPU time.
func (b *balance) talk(p id.Process) (call time.Duration, share float64) {
	l := b.links.To(p.Home)
	b.mu.Lock()
	defer b.mu.Unlock()
	if x := b.talks[p]; x != nil {
		share = x.Share(l)
	}
	return l.Call(), share
}
