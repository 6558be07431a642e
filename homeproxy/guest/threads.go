package guest

import (
	"maps"
	"slices"

	"mosix/homeproxy/burst"
	"mosix/internal/id"
)

// thread is the part of a guest's thread that the machine does not know.
type thread struct {
	tid       id.HomePID
	host      int    // its TID on this host
	call      *call  // its latest call, or nil
	refusedAt uint64 // RIP of its last touch, if the shadow cannot execute that instruction
	habits    burst.Habits
	injecting bool       // this agent is injecting calls into the thread
	begun     id.HomePID // the thread that its clone has created at home, and not yet on this host; or 0
	cloning   *[5]uint64 // the arguments of a clone that this agent injects
}

// threads finds the threads of a guest by home TID or by host TID. Guest.mu guards it.
//
// A thread can end at any time, so a lookup never fails. For an unknown TID it returns a blank
// thread. The TIDs of that thread are 0, and changes to it are lost.
type threads struct {
	all     map[id.HomePID]*thread
	byHost  map[int]*thread
	retired bool // the leading thread has called exit (see retire.go)
}

// newThreads takes a map from TIDs at home to TIDs on this host.
func newThreads(tids map[id.HomePID]int) threads {
	ts := threads{all: map[id.HomePID]*thread{}, byHost: map[int]*thread{}}
	for tid, host := range tids {
		ts.add(tid, host)
	}
	return ts
}

// add records a new thread.
func (ts *threads) add(tid id.HomePID, host int) {
	t := &thread{tid: tid, host: host}
	ts.all[tid], ts.byHost[host] = t, t
}

func (ts *threads) end(tid id.HomePID) {
	delete(ts.byHost, ts.of(tid).host)
	delete(ts.all, tid)
}

// of returns the thread with this TID at home.
func (ts *threads) of(tid id.HomePID) *thread { return orBlank(ts.all[tid]) }

// onHost returns the thread with this TID on the host.
func (ts *threads) onHost(host int) *thread { return orBlank(ts.byHost[host]) }

func orBlank(t *thread) *thread {
	if t == nil {
		return &thread{}
	}
	return t
}

func (ts *threads) has(tid id.HomePID) bool { return ts.all[tid] != nil }
func (ts *threads) count() int              { return len(ts.all) }
func (ts *threads) tids() []id.HomePID      { return slices.Sorted(maps.Keys(ts.all)) }

// numbers yields the TIDs of each thread: at home, and on this host.
func (ts *threads) numbers(yield func(id.HomePID, int) bool) {
	for tid, t := range ts.all {
		if !yield(tid, t.host) {
			return
		}
	}
}
