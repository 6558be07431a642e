// Package plan has the decisions of mosixctl run --wide: how many jobs a build may run, and which
// arguments and flags a build tool gets. Its one invariant: a number of jobs that differs from the
// count is the user's own, and is never changed.
package plan

import (
	"slices"
	"time"
)

// Period is the time between two calls of Governor.Width. A build widens by one step in each.
const Period = 250 * time.Millisecond

const (
	// A job of unknown size counts as homeJob bytes if home has a processor for it, else as extraJob.
	homeJob  = 1 << 30
	extraJob = 4 << 30
	// leastJob leaves room for larger jobs after a row of small ones.
	leastJob = 128 << 20
	// The end of a process below helperSize, such as a shell, says nothing about the jobs.
	helperSize = 16 << 20

	settleTime = time.Second     // how long the first jobs of a build run before it widens
	sizeMemory = time.Minute     // how long the size of a job counts
	growthSpan = 5 * time.Second // the longest time over which growth is measured
	growthTime = time.Minute     // how long a job is expected to keep growing
	lossTime   = 2 * time.Second // how long a token must be unused to count as lost
)

// Facts describe a build and its cluster at one moment.
type Facts struct {
	Processors int    // how many jobs the cluster has processors for
	Local      int    // the processors of home
	Running    int    // one more than the tokens that tools hold
	Memory     uint64 // bytes of home that all jobs may use together
	Largest    uint64 // bytes of the largest running job
}

// Governor decides how many jobs may run. All its times count from the start of the jobserver.
type Governor struct {
	began   time.Duration
	sized   bool   // a job of this build has shown its full size
	largest uint64 // Facts.Largest of the last period
	sizes   []size // within sizeMemory

	unused      int // the least number of unused tokens since unusedSince
	unusedSince time.Duration
}

type size struct {
	bytes uint64
	at    time.Duration
}

// Begin notes that a build starts, whose jobs may be larger than all earlier ones.
func (g *Governor) Begin(now time.Duration) {
	g.began = now
	g.sized = false
	g.largest = 0
}

// Width returns how many jobs may run now, at least 1.
func (g *Governor) Width(f Facts, now time.Duration) int {
	g.sizes = slices.DeleteFunc(g.sizes, func(s size) bool { return now-s.at > sizeMemory })
	g.sizes = append(g.sizes, size{f.Largest, now})
	peak := g.peakUntil(now)
	known := max(peak+peak/4, leastJob)
	feared := known + max(g.growth(Period, now), g.growth(growthSpan, now))
	ended := g.largest >= helperSize && f.Largest < g.largest*3/4
	g.largest = f.Largest
	g.sized = g.sized || ended || now-g.began >= growthTime
	if !g.sized { // a job may wait before it grows
		feared = max(feared, homeJob)
	}
	fit := func(bytes uint64) int { return int(f.Memory / bytes) }

	width := max(min(f.Local, fit(homeJob)), fit(extraJob))
	if now-g.began >= settleTime {
		// Unused tokens must not pile up: after a serial step, all their jobs would start at once.
		next := f.Running + max(f.Running/4, 1)
		width = max(width, min(next, fit(feared)))
	}
	return max(min(width, fit(known), f.Processors), 1)
}

// growth returns the bytes that the largest job adds in growthTime, at its rate in the last span.
func (g *Governor) growth(span, now time.Duration) uint64 {
	return (g.peakUntil(now) - g.peakUntil(now-span)) * uint64(growthTime/span)
}

func (g *Governor) peakUntil(end time.Duration) (bytes uint64) {
	for _, s := range g.sizes {
		if s.at <= end {
			bytes = max(bytes, s.bytes)
		}
	}
	return bytes
}

// Lost returns how many of the held tokens will not return. threads counts the threads of all
// jobs. Each job has at least one, and the first job needs no token.
func (g *Governor) Lost(held, threads int, now time.Duration) (lost int) {
	unused := max(held-max(threads-1, 0), 0)
	if g.unused == 0 {
		g.unused = unused
		g.unusedSince = now
	}
	g.unused = min(g.unused, unused)
	if now-g.unusedSince >= lossTime {
		lost = g.unused
		g.unused = 0
	}
	return lost
}
