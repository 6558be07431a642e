// Package gains estimates how much waiting time mosix has saved a node, and keeps the sums. Its one
// invariant: work on another node counts as a saving only if home would have been slower at it.
//
// The saving is the time that home alone would have needed for the work, less the time that the
// work took. docs/gains.md explains the method.
package gains

import "mosix/node/api"

// Home is the state of the home node while the work was done.
type Home struct {
	CPUs  float64 // number of processors, or the CPU quota
	Ready float64 // average number of its own threads that run or wait for a processor at home
	Away  float64 // the same for its threads on other nodes
}

// Stretch is what one process did on a host between two reports. All times are in seconds.
type Stretch struct {
	Seconds float64
	CPU     float64 // CPU time on the host
	Threads int
	Speed   float64 // speed of the host's processors, divided by that of home's
	Crowd   float64 // seconds that a thread needs on the host for one CPU second; at least 1
	Talk    float64 // seconds of waiting for home per CPU second
}

// busy returns for how long the threads computed or waited for a processor, and for how long they
// waited for home. The rest of the stretch they slept, as they would have done at home.
func (s Stretch) busy() (computing, calling float64) {
	spare := max(float64(max(s.Threads, 1))*s.Seconds-s.CPU, 0)
	calling = min(s.CPU*s.Talk, spare)
	return s.CPU + min(s.CPU*max(s.Crowd-1, 0), spare-calling), calling
}

// Ready returns the average number of threads that did not sleep.
func (s Stretch) Ready() float64 {
	if s.Seconds <= 0 {
		return 0
	}
	computing, calling := s.busy()
	return (computing + calling) / s.Seconds
}

// rate returns the CPU seconds per second that home gives to so many threads while any is ready.
func (h Home) rate(threads float64) float64 { return min(h.CPUs, max(threads, 1)) }

// used returns the CPU seconds per second that the threads at home get.
func (h Home) used() float64 { return min(h.Ready, 1) * h.rate(h.Ready) }

// alone returns how long home would need for cpu seconds of work, if all threads were at home.
func (h Home) alone(cpu float64) float64 { return cpu / h.rate(h.Ready+h.Away) }

// delay returns by how much the node's work is delayed when a thread spends so many seconds away. It
// is 0 while home's processors are all busy, because the thread would have had to wait there too.
func (h Home) delay(seconds float64) float64 {
	if h.Away <= 0 {
		return 0
	}
	return seconds * max(min(h.Ready+h.Away, 1)-h.alone(h.used()), 0) / h.Away
}

// Work returns the gain of a stretch. h.Away includes s.Ready().
func (h Home) Work(s Stretch) api.Gain {
	computing, calling := s.busy()
	calls := h.delay(calling)
	return api.Gain{BorrowedCPUSeconds: s.CPU, CallsSeconds: calls, SavedSeconds: h.alone(s.CPU*s.Speed) - h.delay(computing) - calls}
}

// Pause returns the cost of a move that has stopped a process for so many seconds.
func (h Home) Pause(seconds float64) api.Gain {
	h.Away = max(h.Away, 1)
	cost := h.delay(seconds)
	return api.Gain{MovesSeconds: cost, SavedSeconds: -cost}
}

// Repeat returns the cost of a lost host: cpu seconds of work must be done again, and the process
// has waited for so many seconds.
func (h Home) Repeat(cpu, waited float64) api.Gain {
	cost := h.alone(cpu) + h.delay(waited)
	return api.Gain{RepeatedSeconds: cost, SavedSeconds: -cost}
}

// Share returns the CPU time that threads at home should get while they are ready for so many seconds.
func (h Home) Share(ready float64) float64 { return ready * min(h.CPUs/max(h.Ready, 1), 1) }

// Overhead returns the cost of cpu seconds that home's agent has taken from programs: for moves, or
// else for calls and copies.
func (h Home) Overhead(cpu float64, moves bool) api.Gain {
	cost := h.alone(cpu)
	if moves {
		return api.Gain{MovesSeconds: cost, SavedSeconds: -cost}
	}
	return api.Gain{CallsSeconds: cost, SavedSeconds: -cost}
}
