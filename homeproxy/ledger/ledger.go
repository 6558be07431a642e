package ledger

import (
	"slices"

	"mosix/internal/id"
)

// Ledger is home's account of one protected guest. It is not safe for concurrent use.
type Ledger struct {
	strict    bool
	cut       int64   // position of the cut of the complete copy
	entries   []Entry // all since that cut, except those of the outbox
	signals   int     // number of Signal entries among them
	lingering File    // the file of those among them that linger; zero: none
	since     interval
	earlier   map[File]int64       // the ends of the last interval before that has had appends
	open      map[id.HomePID]Entry // the calls for which Ended is due
	foreign   map[File]bool
	exit      *Entry
	Outbox
}

// interval has what the guest has done since the last cut, whose copy may still be on its way.
type interval struct {
	opened  map[int32]bool
	moved   map[int32]File
	wrote   map[int32]bool // the descriptors of Appends entries
	ends    map[File]int64 // the greatest size that the guest can have given each file
	born    map[id.HomePID]bool
	shown   bool
	lingers bool
}

func newInterval() interval {
	return interval{opened: map[int32]bool{}, moved: map[int32]File{}, wrote: map[int32]bool{}, ends: map[File]int64{}, born: map[id.HomePID]bool{}}
}

// New returns an empty Ledger. With strict, terminals and appends are output too.
func New(strict bool) *Ledger {
	return &Ledger{strict: strict, since: newInterval(), open: map[id.HomePID]Entry{}, foreign: map[File]bool{}}
}

// Add records e. Entries must come in the order of their positions.
func (l *Ledger) Add(e Entry) {
	switch e.Kind {
	case Held, Issued, Made:
		l.Outbox.add(e)
		return
	case Exits:
		l.exit, l.released = &e, true
	case Released:
		l.released = true
	case Cut:
		if len(l.since.ends) > 0 {
			l.earlier = l.since.ends
		}
		l.since = newInterval()
	case Opens, Acts:
		if len(e.Result) == 0 {
			l.open[e.TID] = e
		}
	case Appends:
		l.open[e.TID], l.since.wrote[e.FD] = e, true
		l.since.ends[e.File] = max(l.since.ends[e.File], e.Size) + e.N
	case Ended:
		l.end(e)
	case Moves:
		l.since.moved[e.FD] = e.File
	case Closes:
		delete(l.since.opened, e.FD)
		delete(l.since.wrote, e.FD)
		if e.lingers() {
			l.lingering, l.since.lingers = e.File, true
		}
	case Foreign:
		l.foreign[e.File] = true
	case Shows:
		l.since.shown = true
	case Signal:
		l.signals++
	}
	l.entries = append(l.entries, e)
}

func (l *Ledger) end(e Entry) {
	switch began := l.open[e.TID]; {
	case began.Seq != e.Seq:
		return
	case began.Kind == Opens && e.N >= 0:
		l.since.opened[int32(e.N)] = true
	case began.Kind == Appends:
		l.since.ends[began.File] -= began.N - max(e.N, 0)
	}
	delete(l.open, e.TID)
}

// Born notes a new thread. Its exit need not be held, because no copy has it.
func (l *Ledger) Born(tid id.HomePID) { l.since.born[tid] = true }

// Awaits returns the entry of the call of thread tid that needs an Ended entry.
func (l *Ledger) Awaits(tid id.HomePID) (began Entry, ok bool) {
	began, ok = l.open[tid]
	return began, ok
}

// Commit says that the copy whose Cut entry is at the position cut is complete. It returns the
// position before which the journal is no longer needed.
func (l *Ledger) Commit(cut int64) int64 {
	l.cut, l.due, l.signals, l.lingering = cut, cut, 0, File{}
	l.entries = slices.DeleteFunc(l.entries, func(e Entry) bool { return e.At < cut })
	for _, e := range l.entries {
		if e.Kind == Signal {
			l.signals++
		} else if e.lingers() {
			l.lingering = e.File
		}
	}
	if len(l.held) > 0 {
		return min(cut, l.held[0].At)
	}
	return cut
}

// WantsCopy reports whether something waits for a further copy, or a copy should shorten the account.
func (l *Ledger) WantsCopy() bool {
	const entries, signals = 100_000, 1000 // RLIMIT_SIGPENDING must hold the signals at a takeover
	return l.Waits() || l.lingering != File{} && !l.released || len(l.entries) > entries || l.signals > signals
}

// owesOnly reports whether the guest owes nothing, or only closes of the file f.
func (l *Ledger) owesOnly(f File) bool { return !l.owes() || !l.Holds() && l.lingering == f }

// owes reports whether the guest has done something of which other processes cannot know yet.
func (l *Ledger) owes() bool { return l.Holds() || l.lingering != File{} }

// Exit returns the wait status with which the process must end once the outbox is empty.
func (l *Ledger) Exit() (status int, ok bool) {
	if l.exit == nil {
		return 0, false
	}
	return int(l.exit.N), true
}
