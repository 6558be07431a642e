package guest

import (
	"maps"
	"slices"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
)

// thread is the agent's state of one thread of a guest.
type thread struct {
	tid  id.HomePID
	host int    // its TID on this host
	seq  id.Seq // serial number of its last call that was sent home

	// These fields describe the call that the thread repeats or continues after a stop.
	restartBlock uint32     // the call that restart_syscall continues at home
	readsOn      bool       // that call is read, whose number is 0
	until        int64      // the call's deadline, like call.until
	waited       waitedCall // the call's restart code
	partial      partial    // the transfer that the thread repeats
	cut          partial    // the transfer that the latest result from home has ended early
	shortSleep   [6]uint64  // the call's arguments, if it is a short sleep

	stand    stand         // its place in the last copy
	image    *image.Thread // its part of the last copy that has stopped it, if it stands at a call there
	copies   int           // how many copies its present call has asked for
	needs    bool          // its call has asked for a copy, and has not been sent again
	touching bool          // its access to anchored memory waits for a copy

	sentTo    sentTo     // signals that other threads have just sent
	refusedAt uint64     // RIP of its last touch, if the shadow cannot execute that instruction
	kicked    bool       // bringIn was started for the thread; its one stop queues all signals
	stopping  bool       // the thread was sent PTRACE_INTERRUPT, and has not stopped yet
	injecting bool       // this agent is injecting calls into the thread
	cloning   *[5]uint64 // the arguments of a clone that this agent injects
}

// nextSeq returns the serial number for a new call at home.
func (t *thread) nextSeq() id.Seq {
	t.seq++
	return t.seq
}

// moveOn notes that the thread has ended its call or its touch.
func (t *thread) moveOn() { t.stand, t.copies, t.touching = stand{}, 0, false }

// continues reports whether the thread's next call may be the rest of an earlier one.
func (t *thread) continues() bool { return t.hasBlock() || t.partial.n != 0 }

// hasBlock reports whether the thread's next restart_syscall continues the call t.restartBlock.
func (t *thread) hasBlock() bool { return t.restartBlock != 0 || t.readsOn || t.until != 0 }

// threads finds the threads of a guest by home TID or by host TID. Guest.mu guards it.
//
// A thread can end at any time, so a lookup never fails. For an unknown TID it returns a blank
// thread. The TIDs of that thread are 0, and changes to it are lost.
type threads struct {
	all     map[id.HomePID]*thread
	byHost  map[int]*thread
	exits   map[id.HomePID]threadExit // home does not answer exits, so Resend repeats all
	retired bool                      // the leading thread has called exit (see retire.go)
}

// threadExit is the last call of a thread that has ended here.
type threadExit struct {
	seq    id.Seq
	status uint64
}

func (e threadExit) request() homeproxy.Request {
	return homeproxy.Request{Nr: abi.SysExit, Args: [6]uint64{e.status}}
}

// newThreads takes a map from TIDs at home to TIDs on this host.
func newThreads(tids map[id.HomePID]int) threads {
	ts := threads{all: map[id.HomePID]*thread{}, byHost: map[int]*thread{}, exits: map[id.HomePID]threadExit{}}
	for tid, host := range tids {
		ts.add(tid, host)
	}
	return ts
}

// add records a new thread. Home may have given it the TID of a thread that has ended.
func (ts *threads) add(tid id.HomePID, host int) {
	t := &thread{tid: tid, host: host}
	ts.all[tid], ts.byHost[host] = t, t
	delete(ts.exits, tid)
}

// end removes a thread, and returns the call that ends it at home.
func (ts *threads) end(tid id.HomePID, status uint64) threadExit {
	t := ts.of(tid)
	delete(ts.all, tid)
	delete(ts.byHost, t.host)
	ts.exits[tid] = threadExit{t.nextSeq(), status}
	return ts.exits[tid]
}

// interrupt notes that a handler for the signal sig may run in the threads that can receive it.
func (ts *threads) interrupt(to target, sig int) {
	for _, t := range ts.all {
		if (to.process || to.tid == t.tid) && t.stand.mask&abi.SigBit(sig) == 0 {
			t.stand = stand{}
		}
	}
}

// leaveStands notes that any thread may execute instructions before it repeats its call.
func (ts *threads) leaveStands() {
	for _, t := range ts.all {
		t.stand = stand{}
	}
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
func (ts *threads) tids() []id.HomePID      { return slices.Collect(maps.Keys(ts.all)) }

// numbers yields the TIDs of each thread: at home, and on this host.
func (ts *threads) numbers(yield func(id.HomePID, int) bool) {
	for tid, t := range ts.all {
		if !yield(tid, t.host) {
			return
		}
	}
}
