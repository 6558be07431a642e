// Package load computes the load averages on which balancing is based. Its one invariant: the load
// announced to other nodes is never below the measured load plus accepted processes. The load that
// the node uses for its own decisions is never above that sum. So errors can delay a move, but
// never cause one.
//
// A load is the number of ready tasks per unit of capacity. It is 1 if each processor of standard
// speed has one task that runs or waits. All times must come from one monotonic clock.
package load

import (
	"math"
	"time"
)

// Capacity is the computing power of a node.
type Capacity struct {
	CPUs  float64 // number of processors, or the cgroup's CPU quota; 0 counts as 1
	Speed float64 // speed of a fast core, 1 = standard; 0 counts as 1
	Cores Cores
}

// Cores says how many of a node's processors are not fast cores. Loads count them like fast ones.
type Cores struct {
	Slow, Pace float64 // slow cores, and their speed relative to a fast one
	Siblings   float64 // further hardware threads of cores
}

// siblingPace is what a second hardware thread adds to its core.
const siblingPace = 0.25

// Power returns the work that so many ready tasks do in a second. Linux fills fast cores, then slow ones, then siblings.
func (c Capacity) Power(tasks float64) float64 {
	tasks = min(tasks, c.cpus())
	fast := min(tasks, max(1, c.cpus()-c.Cores.Slow-c.Cores.Siblings))
	slow := min(tasks-fast, c.Cores.Slow)
	return c.speed() * (fast + slow*c.Cores.Pace + (tasks-fast-slow)*siblingPace)
}

// Even returns the load that would slow a process down as l does, if all processors were fast cores.
func (c Capacity) Even(l float64) float64 {
	tasks := l * c.Value()
	if c.Cores == (Cores{}) || tasks <= max(1, c.cpus()-c.Cores.Slow-c.Cores.Siblings) {
		return l
	}
	return tasks / c.Power(tasks)
}

// Value returns the capacity in standard processors.
func (c Capacity) Value() float64 { return c.cpus() * c.speed() }

// Alone returns the slowdown of a process with one thread that is alone on the node.
func (c Capacity) Alone() float64 { return 1 / (c.speed() * math.Min(1, c.cpus())) }

// Slowdown returns the seconds that a process needs for one CPU second of a standard processor. l
// is the node's load including that process.
func (c Capacity) Slowdown(l float64) float64 { return math.Max(c.Even(l), c.Alone()) }

// Of converts a number of ready tasks to load.
func (c Capacity) Of(ready float64) float64 { return ready / c.Value() }

func (c Capacity) cpus() float64 {
	if c.CPUs <= 0 {
		return 1
	}
	return c.CPUs
}

func (c Capacity) speed() float64 {
	if c.Speed <= 0 {
		return 1
	}
	return c.Speed
}

// Own is the average load for decisions of the node itself. It rises slowly and falls at once, so a
// short burst sends no process away.
type Own struct{ mean float64 }

// Add adds the load of the last period and returns the new average.
func (o *Own) Add(l float64) float64 {
	if l = clean(l); l > o.mean {
		o.mean = (5*o.mean + 3*l) / 8
	} else {
		o.mean = l
	}
	return o.mean
}

// Value returns the average.
func (o *Own) Value() float64 { return o.mean }

// Exported is the average load that a node announces to other nodes. It rises at once and falls
// slowly, so a short pause does not attract many processes.
type Exported struct{ upper float64 }

// Add adds the load of the last period and returns the new average.
func (e *Exported) Add(l float64) float64 {
	if l = clean(l); l >= e.upper {
		e.upper = l
	} else {
		e.upper = (7*e.upper + l) / 8
	}
	return e.upper
}

// Value returns the average.
func (e *Exported) Value() float64 { return e.upper }

// clean returns 0 for invalid measurements. A single NaN would make all later averages NaN.
func clean(l float64) float64 {
	if !(l > 0) || math.IsInf(l, 1) {
		return 0
	}
	return l
}

// Process is the measurement of one process.
type Process struct {
	PID        int
	Start      uint64 // start time in clock ticks since boot; detects reuse of the PID
	Command    string
	State      byte // state letter, as in ps
	PPID       int
	Session    int
	TTY        int           // device number of its terminal; 0: none
	CPU        time.Duration // total CPU time of all its threads
	Ready      time.Duration // total time spent running or waiting for a processor
	ReadyLast  time.Duration // the part of Ready that fell in the last period
	ReadyTasks float64       // average number of its ready threads in the last period
	Age        time.Duration
	RSS        uint64 // bytes
	Threads    int
	Children   int  // number of children whose start was seen
	Young      bool // it computes and has just started or called execve
}
