package ledger

import (
	"math"
	"strings"

	"mosix/internal/id"
)

// A takeover needs each thread of the copy in the shadow. So a thread that has ended on the host ends at
// home only when the complete copy lacks it. The journal does not have that: a host repeats its exits.

// noCut stands for the next cut.
const noCut = math.MaxInt64

// Born notes a new thread, which no copy has.
func (l *Ledger) Born(tid id.HomePID) {
	l.since.born[tid] = true
	delete(l.exits, tid)
}

// sortExit decides the exit of thread tid.
func (l *Ledger) sortExit(tid id.HomePID) Verdict {
	cut, waits := l.exits[tid]
	if l.since.born[tid] || waits && cut <= l.cut {
		delete(l.exits, tid)
		return makes(true)
	}
	if !waits {
		l.exits[tid] = noCut
	}
	return Verdict{Action: Wait}
}

// cutExits notes that the cut at this position follows the exits so far.
func (l *Ledger) cutExits(at int64) {
	for tid, cut := range l.exits {
		l.exits[tid] = min(cut, at)
	}
}

// HasEndedThreads reports whether the shadow has threads that have ended on the host.
func (l *Ledger) HasEndedThreads() bool { return len(l.exits) > 0 }

// showsEndedThreads reports whether a call on the file at path could notice such threads.
func (l *Ledger) showsEndedThreads(path string) bool {
	return l.HasEndedThreads() && strings.HasPrefix(path, "/proc/")
}
