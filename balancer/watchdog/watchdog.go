// Package watchdog decides whether a job is watched. /proc shows only the shadow of a job that is
// away, so a process that polls its CPU time or memory there would take it for idle and small. The
// package's one invariant: a list of all processes, mosix itself, and readers that are not related
// to the job never count.
package watchdog

import (
	"slices"
	"time"
)

// Task is a process in /proc.
type Task struct {
	PID, Group, Session int
	InnerPID            int // in its own PID namespace; only the job needs it
	Name                string
	Interactive         bool // it is a shell with job control
}

// Line is a process and its ancestors, without PID 1. The process comes first.
type Line []Task

// Supervisors returns the ancestors below the nearest interactive shell. Those above it, such as
// a terminal, have not started the job.
func (l Line) Supervisors() Line {
	ancestors := l[1:]
	shell := slices.IndexFunc(ancestors, func(t Task) bool { return t.Interactive })
	if shell < 0 {
		return ancestors
	}
	return ancestors[:shell]
}

func (l Line) index(pid int) int {
	return slices.IndexFunc(l, func(t Task) bool { return t.PID == pid })
}

// Reader is a process that has read the CPU time or memory of a job.
type Reader struct {
	Line  Line     // empty if it has ended before it could be examined
	Args  []string // only for ps
	Lists bool     // it has read the same file of PID 1, so it reads all processes
	// Reaped is set for a reader that has ended, if a supervisor of the job or a child of one has
	// recently waited for a process. That process may have been the reader.
	Reaped bool
}

// Interest says what a read means.
type Interest int

// The interests.
const (
	None     Interest = iota
	Casual            // it counts if it is repeated
	Watchdog          // it counts at once, because the next read may be the last
)

// bystanders only show processes, or know about shadows. With hidepid they cannot read PID 1.
var bystanders = []string{"mosixctl", "mosixd", "top", "htop", "pgrep", "pkill", "pidof", "pstree", "killall"}

// Judge returns the interest of r in the first process of job.
func Judge(job Line, r Reader) Interest {
	if len(r.Line) == 0 {
		if r.Reaped && !r.Lists {
			return Watchdog
		}
		return None
	}
	reader, supervisors := r.Line[0], job.Supervisors()
	switch {
	case reader.PID == job[0].PID || slices.Contains(bystanders, reader.Name):
		return None
	case supervisors.index(reader.PID) >= 0: // psutil lists all processes to find its children
		return Watchdog
	case reader.Name == "ps" && !asksForUsage(r.Args, job): // ps -p can read all processes too
		return None
	case reader.Name != "ps" && r.Lists:
		return None
	}
	switch common := commonAncestor(job, r.Line); {
	case common < 0 || job[common].Session != reader.Session: // sshd and systemd start unrelated sessions
		return None
	case common > 0 && common <= len(supervisors):
		return Watchdog
	case reader.Name != "ps" && common <= len(supervisors)+1: // the job's own child, or a typed command
		return Casual
	}
	return None
}

// commonAncestor returns the index in job of the nearest process that is in both lines, or -1.
func commonAncestor(job, reader Line) int {
	return slices.IndexFunc(job, func(t Task) bool { return reader.index(t.PID) >= 0 })
}

const (
	oneLook     = 200 * time.Millisecond // reads within this time are one look
	casualLooks = 3                      // so many casual looks in a row are a watch
	shortest    = time.Minute            // a watch lasts at least so long after a look
	longestGap  = time.Hour              // looks that are further apart are not related
)

// Record has the looks at one job. Times are those of any monotonic clock.
type Record struct {
	casual     int // casual looks in a row, each within shortest of the one before
	lastCasual time.Duration

	looked bool // a look has counted
	last   time.Duration
	gap    time.Duration // the longest time between two looks that have counted
}

// Note enters a read.
func (r *Record) Note(i Interest, now time.Duration) {
	if i == None || i == Casual && r.countCasual(now) < casualLooks {
		return
	}
	if r.looked && now-r.last <= longestGap {
		r.gap = max(r.gap, now-r.last)
	}
	r.looked, r.last = true, now
}

func (r *Record) countCasual(now time.Duration) int {
	switch since := now - r.lastCasual; {
	case r.casual == 0 || since > shortest:
		r.casual, r.lastCasual = 1, now
	case since >= oneLook:
		r.casual, r.lastCasual = r.casual+1, now
	}
	return r.casual
}

// Watched reports whether the job must be at home. A watch outlasts the time between two looks.
func (r *Record) Watched(now time.Duration) bool {
	return r.looked && now-r.last < max(shortest, 2*r.gap)
}

// Matters reports whether a later look could still be related to an earlier one.
func (r *Record) Matters(now time.Duration) bool {
	return r.Watched(now) || r.looked && now-r.last <= longestGap
}
