package load

import (
	"math"
	"time"

	"mosix/internal/id"
)

// Hold is how long a Promise or Leaving entry stays in effect if the process never arrives or
// leaves.
const Hold = 60 * time.Second

// Meter holds the load averages of one node. The zero value is for a node with one standard
// processor.
//
// An accepted process counts fully as soon as it is accepted (a "promise"), although it can only be
// measured after it arrives. In the period of its arrival, the promise shrinks by the part that was
// measured. Leaving processes are treated the same way, with the opposite sign.
type Meter struct {
	Capacity Capacity

	measured Window
	own      Own
	exported Exported
	in, out  []entry
}

// Window is a measurement: the load averaged over the period (From, To].
type Window struct {
	Load     float64
	From, To time.Duration
}

// entry is a process that is arriving or leaving.
type entry struct {
	process id.Process
	ready   float64       // number of ready tasks; 1 for a process with one busy thread
	bytes   uint64        // memory that it will need here
	since   time.Duration // time of Promise or Leaving
	crossed bool          // it has arrived or left
	at      time.Duration // when it arrived or left
}

// Sample adds the load of the period that ended at now.
func (m *Meter) Sample(l float64, now time.Duration) {
	m.measured = Window{Load: clean(l), From: m.measured.To, To: now}
	m.own.Add(l)
	m.exported.Add(l)
	m.in = m.prune(m.in, now)
	m.out = m.prune(m.out, now)
}

// Promise records that an incoming process was accepted. A second promise for a process replaces
// the first.
func (m *Meter) Promise(p id.Process, ready float64, bytes uint64, now time.Duration) {
	m.in = append(drop(m.in, p), entry{process: p, ready: math.Max(ready, 0), bytes: bytes, since: now})
}

// Holds reports whether there is a promise for a process that has not arrived yet.
func (m *Meter) Holds(p id.Process, now time.Duration) bool {
	for _, e := range m.in {
		if e.process == p && !e.crossed && m.live(e, now) {
			return true
		}
	}
	return false
}

// Arrived records that a promised process runs here now. From now on it is part of the measured
// load.
func (m *Meter) Arrived(p id.Process, now time.Duration) { cross(m.in, p, now) }

// Cancel removes a promise, because the move was aborted.
func (m *Meter) Cancel(p id.Process) { m.in = drop(m.in, p) }

// Leaving records that a process is about to leave. From now on Mean does not include it.
func (m *Meter) Leaving(p id.Process, ready float64, now time.Duration) {
	m.out = append(drop(m.out, p), entry{process: p, ready: math.Max(ready, 0), since: now})
}

// Left records that a leaving process runs elsewhere now.
func (m *Meter) Left(p id.Process, now time.Duration) { cross(m.out, p, now) }

// Stays undoes Leaving, because the move was refused or aborted.
func (m *Meter) Stays(p id.Process) { m.out = drop(m.out, p) }

// Measured returns the last measurement.
func (m *Meter) Measured() Window { return m.measured }

// Pending returns the number of promised processes that have not arrived.
func (m *Meter) Pending() (n int) {
	for _, e := range m.in {
		if !e.crossed {
			n++
		}
	}
	return n
}

// Promised returns the load of accepted processes that the last measurement does not include.
func (m *Meter) Promised(now time.Duration) float64 {
	var sum float64
	for _, e := range m.in {
		if m.live(e, now) {
			sum += e.ready * (1 - m.seen(e))
		}
	}
	return m.Capacity.Of(sum)
}

// PromisedBytes returns the memory of accepted processes that have not arrived.
func (m *Meter) PromisedBytes(now time.Duration) uint64 {
	var sum uint64
	for _, e := range m.in {
		if m.live(e, now) && !e.crossed {
			sum += e.bytes
		}
	}
	return sum
}

// True returns the best estimate of the current load: the last measurement, plus accepted processes
// and minus leaving ones. balancer.Accept uses it.
func (m *Meter) True(now time.Duration) float64 {
	return math.Max(0, m.measured.Load+m.Promised(now)-m.departing(now))
}

// Mean returns the average that rises slowly and falls at once. It excludes leaving processes, and
// accepted processes that have not been measured.
func (m *Meter) Mean(now time.Duration) float64 {
	return math.Max(0, m.own.Value()-m.departing(now))
}

// Exported returns the average that is announced to other nodes. It rises at once, with a
// measurement or a promise, and falls slowly.
func (m *Meter) Exported(now time.Duration) float64 { return m.exported.Value() + m.Promised(now) }

// departing returns the part of the last measured load that belongs to leaving or departed
// processes.
func (m *Meter) departing(now time.Duration) float64 {
	var sum float64
	for _, e := range m.out {
		if m.live(e, now) {
			sum += e.ready * (1 - m.seen(e))
		}
	}
	return m.Capacity.Of(sum)
}

// seen returns the fraction of the last measured period that lies after the arrival or departure of
// e.
func (m *Meter) seen(e entry) float64 {
	w := m.measured
	if !e.crossed || w.To <= w.From {
		return 0
	}
	return math.Min(1, math.Max(0, float64(w.To-e.at)/float64(w.To-w.From)))
}

// live reports whether e still counts: it has arrived or left, or Hold has not passed.
func (m *Meter) live(e entry, now time.Duration) bool { return e.crossed || now-e.since < Hold }

// prune drops expired entries, and those that the measurement now includes fully.
func (m *Meter) prune(es []entry, now time.Duration) []entry {
	kept := es[:0]
	for _, e := range es {
		if m.live(e, now) && !(e.crossed && e.at <= m.measured.From) {
			kept = append(kept, e)
		}
	}
	return kept
}

func drop(es []entry, p id.Process) []entry {
	for i, e := range es {
		if e.process == p {
			return append(es[:i], es[i+1:]...)
		}
	}
	return es
}

func cross(es []entry, p id.Process, now time.Duration) {
	for i := range es {
		if es[i].process == p && !es[i].crossed {
			es[i].crossed, es[i].at = true, now
		}
	}
}
