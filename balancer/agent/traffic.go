package agent

import (
	"fmt"
	"maps"
	"math"
	"time"

	"mosix/balancer"
	"mosix/internal/id"
)

// Traffic has the totals of a process: its calls for home, their bytes, and its forks.
type Traffic struct {
	Calls, Bytes, Forks uint64
	Writes, Written     uint64        // the part of Calls and Bytes that a process at home has written
	Guessed             bool          // Calls has only reads and writes, as /proc counts them
	Waited              time.Duration // how long the calls of a guest were in transit, by the clock
	Charged             float64       // the present budget.Cost.CPU of a guest
}

// per returns the traffic per second of the CPU time cpu.
func (t Traffic) per(cpu time.Duration) balancer.Rates {
	s := cpu.Seconds()
	return balancer.Rates{Calls: float64(t.Calls+hiddenCalls*t.pieces()) / s, Bytes: float64(t.Bytes) / s, Forks: float64(t.Forks) / s}
}

// since returns what was added after was, without Waited.
func (t Traffic) since(was Traffic) Traffic {
	added := func(now, then uint64) uint64 { return now - min(now, then) }
	return Traffic{Calls: added(t.Calls, was.Calls), Bytes: added(t.Bytes, was.Bytes), Forks: added(t.Forks, was.Forks),
		Writes: added(t.Writes, was.Writes), Written: added(t.Written, was.Written), Guessed: t.Guessed}
}

// reads returns the Calls that are no Writes.
func (t Traffic) reads() uint64 { return t.Calls - min(t.Writes, t.Calls) }

// hiddenCalls is how many calls come with each read of a program that loads its modules: stat, open, lseek and close.
const hiddenCalls = 4

// pieces returns the number of reads of small files or of messages. A stream is read in whole blocks, or in
// large pieces.
func (t Traffic) pieces() uint64 {
	const block, large = 512, 32 << 10
	reads, bytes := t.reads(), t.Bytes-min(t.Written, t.Bytes)
	if streams := bytes >= reads*block && bytes%block == 0 || bytes >= reads*large; streams || !t.Guessed {
		return 0
	}
	return reads
}

// outputPer divides the reads and writes by the CPU time cpu.
func (t Traffic) outputPer(cpu time.Duration) output {
	s := cpu.Seconds()
	reads := float64(t.reads()) / s
	out := output{calls: float64(t.Writes) / s, bytes: float64(t.Written) / s, reads: reads, messages: reads}
	if t.Guessed && t.pieces() == 0 {
		out.messages, out.streamed = 0, float64(t.Bytes-min(t.Written, t.Bytes))/s
	}
	return out
}

// talkMost is how long a process may wait for home, in seconds per second of CPU time. Above this
// limit the process stays at home, even if home is busy: as a guest it would mainly keep two agents
// busy. Below the limit, the policy weighs the waiting against the gain.
const talkMost = 1.0

// Talk measures how long a process waits for its home. Before the first move of the process, only
// its reads, writes and forks are counted.
type Talk struct {
	Sends  balancer.Rates // a moving average
	Waited time.Duration  // see balancer.Candidate.Waited

	out           output // a moving average, without the bytes
	reads, writes rhythm
	waits, used   float64 // seconds in transit, and seconds of CPU time; sums in which old periods fade
	known         bool    // Sends was measured
	seen          bool    // updated in this period
	did           Traffic
	cpu, at       time.Duration
	excused       time.Duration // see excuse
}

const (
	// A Talk is updated after so much CPU time, or after so much waiting. Less is too short to measure.
	talkEnough, waitEnough = 5 * time.Millisecond, 50 * time.Millisecond
	// mainly is the fraction of its time that a guest must wait for Talk.Waited to grow.
	mainly = 0.15
	// cheap is the time that it may lose for each second of its CPU time.
	cheap = 0.2
	// stillComputes is the fraction of its time above which a guest computes, so that only helper threads can wait.
	stillComputes = 0.8
	// busyCalls per second suffice too. On a busy home, most of the time of a call is not in transit.
	busyCalls = 200
	// halfLife is the time in which a measurement loses half of its weight.
	halfLife = 700 * time.Millisecond
)

// Holds reports whether a process with this CPU time has hardly run since the last Look. At home it
// then needs no Look in this period.
func (t *Talk) Holds(cpu time.Duration) bool {
	t.seen = true
	return t.cpu > 0 && cpu-t.cpu < talkEnough
}

// Look updates t from the totals of the process.
func (t *Talk) Look(did Traffic, cpu, now time.Duration) {
	was := t.did
	waited := min(did.Waited-was.Waited, now-t.at) // threads can wait at the same time
	if t.Holds(cpu) && waited < waitEnough {
		return
	}
	if t.cpu > 0 && did.Calls >= was.Calls && did.Bytes >= was.Bytes {
		waited -= t.excuse(did.since(was), waited, now-t.at)
		used, kept := max(cpu-t.cpu, time.Millisecond), math.Exp2(-(now-t.at).Seconds()/halfLife.Seconds())
		t.waits, t.used = kept*t.waits+waited.Seconds(), kept*t.used+used.Seconds()
		weight := used.Seconds() / t.used // a rate over little CPU time says little
		mix := func(mean *float64, x float64) { *mean += weight * (x - *mean) }
		r, out := did.since(was).per(used), did.since(was).outputPer(used)
		mix(&t.out.calls, out.calls)
		mix(&t.Sends.Calls, r.Calls)
		mix(&t.Sends.Bytes, r.Bytes)
		mix(&t.Sends.Forks, r.Forks)
		mix(&t.out.reads, out.reads)
		mix(&t.out.messages, out.messages)
		t.reads.note(out.reads > 0, cpu)
		t.writes.note(out.calls > 0, cpu)
		t.countLoss(waited, time.Duration(did.Charged*float64(used)), used, now-t.at, did.Calls-was.Calls)
		t.known = true
	}
	t.did, t.cpu, t.at = did, cpu, now
}

// countLoss updates t.Waited. In the time span the guest has waited, cost its home the CPU time charged, used CPU time
// itself, and made so many calls.
func (t *Talk) countLoss(waited, charged, used, span time.Duration, calls uint64) {
	if used.Seconds() > stillComputes*span.Seconds() {
		waited = 0
	}
	lost := max(waited, charged)
	idles := lost.Seconds() <= mainly*span.Seconds() && float64(calls) <= busyCalls*span.Seconds()
	t.Waited += lost
	if idles || lost.Seconds() <= cheap*used.Seconds() {
		t.Waited = 0
	}
}

// excuse returns the part of waited that says nothing about the next calls. added is the traffic of the time span.
// One of a few small calls can be stuck behind a copy. If its guest went home for that, the link would be
// fuller still. Stalls that take more than a twentieth of the time count.
func (t *Talk) excuse(added Traffic, waited, span time.Duration) time.Duration {
	const fewCalls, fewBytes, most, share = 4, 16 << 10, 3 * time.Second, 20
	t.excused = max(t.excused-span/share, 0)
	if added.Calls > fewCalls || added.Bytes > fewBytes {
		return 0
	}
	part := min(waited, most-t.excused)
	t.excused += part
	return part
}

// Share returns how long a guest waits for home over l, in seconds per second of CPU time.
// The price of the traffic is the lower limit.
func (t *Talk) Share(l balancer.Link) float64 { return max(t.waits/max(t.used, 1e-3), l.Wait(t.Sends)) }

// Describe adds the traffic of a process at home to c: it bars the nodes of v behind links that are
// too slow for it, and keeps it at home if all are.
func (t *Talk) Describe(c *balancer.Candidate, v *balancer.View) {
	why := "how much it reads and writes has not been measured yet"
	if c.Sends = t.Sends; t.known {
		why = bar(&c.Barred, v, t.Sends, talkMost)
	}
	if c.Unmovable == "" {
		c.Unmovable = why
	}
}

// bar adds the nodes on which a process would wait for longer than most to barred. If there is no
// other node, it returns the reason why the process stays.
func bar(barred *map[id.Node]string, v *balancer.View, sends balancer.Rates, most float64) string {
	const text = "it reads, writes and forks so much that while away it would wait for home %.1f s per second of CPU time"
	if least := leastWait(v, sends); least > most {
		return fmt.Sprintf(text, least)
	}
	more := map[id.Node]string{}
	for i := range v.Nodes {
		if wait := v.Nodes[i].Link.Wait(sends); wait > most {
			more[v.Nodes[i].Name] = fmt.Sprintf(text, wait)
		}
	}
	if len(more) > 0 {
		maps.Copy(more, *barred)
		*barred = more
	}
	return ""
}

// leastWait returns how long a process would wait for home behind the best link of v.
func leastWait(v *balancer.View, sends balancer.Rates) float64 {
	if len(v.Nodes) == 0 {
		return balancer.Link{}.Wait(sends)
	}
	least := math.Inf(1)
	for i := range v.Nodes {
		least = min(least, v.Nodes[i].Link.Wait(sends))
	}
	return least
}

// Writes is the rate at which a process wrote its memory during a move, in bytes per second.
type Writes struct {
	Rate float64
	At   time.Time
}

// writesKept is how long a rate of writes counts. The process may be in another phase by then.
const writesKept = 2 * time.Minute

// Recent returns the rate, or 0 if it is too old.
func (w Writes) Recent(now time.Time) float64 {
	if now.Sub(w.At) > writesKept {
		return 0
	}
	return w.Rate
}

// Talks has the Talk of each busy process.
type Talks map[id.Process]*Talk

// Of finds or makes the entry of a process.
func (ts Talks) Of(p id.Process) *Talk {
	if ts[p] == nil {
		ts[p] = &Talk{}
	}
	return ts[p]
}

// Forget removes the entries that were not updated since the last call.
func (ts Talks) Forget() {
	for p, t := range ts {
		if !t.seen {
			delete(ts, p)
		}
		t.seen = false
	}
}
