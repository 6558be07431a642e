package node

import (
	"fmt"
	"time"

	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/node/host"
	"mosix/node/sampler"
)

// Costs of a forwarded call for the guest. The round trip is measured for each pair of nodes. The
// costs of copying and of the work in kernels and agents are typical values.
const (
	callCost = 150 * time.Microsecond // default duration of a call, without a measurement
	// callHere is the part of a call's duration that is not the round trip between the agents.
	callHere  = 60 * time.Microsecond
	byteCost  = 2.0                  // nanoseconds per byte
	birthCost = 5 * time.Millisecond // cost of a guest's fork, which home executes first
)

// talkMost is how long a process may wait for home, in seconds per second of CPU time. Above this
// limit the process stays at home, even if home is busy: as a guest it would mainly keep two agents
// busy. Below the limit, the policy weighs the waiting against the gain.
const talkMost = 1.0

// talkKept is how long home remembers the traffic of a process that has come home. That measurement
// is better than a new estimate, because many calls are not counted at home.
const talkKept = 10 * time.Minute

// talk measures how long a process waits for its home. Before the first move of the process, only
// its reads, writes and forks are counted.
type talk struct {
	calls, bytes uint64
	children     int
	cpu          time.Duration
	// share is how long the calls wait, or would wait, in seconds per second of CPU time. It is a
	// moving average.
	share float64
	known bool // share was measured
	seen  bool // updated in this period
}

// talkEnough is the minimum CPU time between two updates of a talk. Less is too short to measure.
const talkEnough = 5 * time.Millisecond

// look updates t.share from the totals of the process: its number of calls, their bytes, its number
// of children and its CPU time. cost is the duration of one call.
func (t *talk) look(calls, bytes uint64, children int, cpu, cost time.Duration) {
	t.seen = true
	if used := cpu - t.cpu; t.cpu > 0 {
		if used < talkEnough {
			return
		}
		if calls >= t.calls && bytes >= t.bytes {
			share := (waitFor(calls-t.calls, bytes-t.bytes, cost) + float64(children-t.children)*float64(birthCost)) / float64(used)
			if t.known {
				share = (share + t.share) / 2
			}
			t.share, t.known = share, true
		}
	}
	t.calls, t.bytes, t.children, t.cpu = calls, bytes, children, cpu
}

// waitFor returns how long a guest waits for the given number of calls and bytes, in ns. cost is
// the duration of one call.
func waitFor(calls, bytes uint64, cost time.Duration) float64 {
	return float64(calls)*float64(cost) + float64(bytes)*byteCost
}

// why returns why the process stays at home, or "".
func (t *talk) why() string {
	switch {
	case !t.known:
		return "how much it reads and writes has not been measured yet"
	case t.share > talkMost:
		return fmt.Sprintf("it reads, writes and forks so much that while away it would wait for home %.1f s per second of CPU time", t.share)
	}
	return ""
}

// chatter estimates how long a process at home would wait for home as a guest, in seconds per
// second of CPU time. It also returns a reason if the process must therefore stay, or "".
func (b *balance) chatter(p id.Process, s sampler.Process) (float64, string) {
	b.mu.Lock()
	// The process has hardly run: do not read /proc.
	if t := b.talks[p]; t != nil && t.cpu > 0 && s.CPU-t.cpu < talkEnough {
		t.seen = true
		defer b.mu.Unlock()
		return t.share, t.why()
	}
	b.mu.Unlock()
	calls, bytes, err := readIO(s.PID)
	if err != nil {
		return 0, "" // the process has ended, or the kernel has no I/O accounting
	}
	cost := b.anyPrice()
	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.talkOfLocked(p)
	t.look(calls, bytes, s.Children, s.CPU, cost)
	return t.share, t.why()
}

// guestTalk returns how long a guest waits for home, in seconds per second of CPU time.
func (b *balance) guestTalk(t *host.Tenant, s sampler.Process) float64 {
	did := t.Guest.Traffic()
	cost := b.priceTo(t.Guest.Process.Home)
	b.mu.Lock()
	defer b.mu.Unlock()
	x := b.talkOfLocked(t.Guest.Process)
	x.look(did.Calls, did.Bytes, int(did.Births), s.CPU, cost)
	return x.share
}

// talk returns the time of a forwarded call of a guest, and how long the guest waits for home, in
// seconds per second of CPU time.
func (b *balance) talk(p id.Process) (call time.Duration, share float64) {
	call = b.priceTo(p.Home)
	b.mu.Lock()
	defer b.mu.Unlock()
	if x := b.talks[p]; x != nil {
		share = x.share
	}
	return call, share
}

// talkOfLocked finds or makes the entry of a process.
func (b *balance) talkOfLocked(p id.Process) *talk {
	t := b.talks[p]
	if t == nil {
		t = &talk{}
		b.talks[p] = t
	}
	return t
}

// forgetTalks removes the entries that were not updated since the last call.
func (b *balance) forgetTalks() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for p, t := range b.talks {
		if !t.seen {
			delete(b.talks, p)
		}
		t.seen = false
	}
}

// readIO returns how many read and write calls a process has made, and how many bytes they have
// transferred.
func readIO(pid int) (calls, moved uint64, err error) {
	io, err := procfs.Default.IO(pid)
	return io.Calls, io.Bytes, err
}
