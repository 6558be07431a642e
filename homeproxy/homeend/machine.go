// Package homeend decides the order of calls, signals and copies at the home of a process that
// is away. Its one invariant: a call is made at most once, even if the agent dies between any two actions.
//
// The exported methods of Machine are its events. Its actions are calls of the interfaces in ports.go,
// which package shadow and the simulator test/order implement. An event only changes the state. Then
// attend decides what may happen next.
package homeend

import (
	"slices"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/ledger"
	"mosix/internal/id"
)

// Machine is home's end of one process. It is not safe for concurrent use.
type Machine struct {
	process Process
	events  homeproxy.Recorder
	leader  id.HomePID
	host    Host // nil: none is connected

	threads []*thread // never changed in place: an action can add or remove one during a loop
	byTID   map[id.HomePID]*thread
	signals signalLog
	guard   *guard // nil: the guest is not protected
	exit    *int   // the wait status with which the guest has ended, or nil

	taking  bool // home takes over
	closed  bool
	stopped bool // by a signal or a freezer, as last seen
	traced  bool // Thread.Interrupt or a borrower has the right to trace the shadow
	freeing bool // the shadow frees its memory

	attending, again bool
}

// State says what a thread of the shadow does. docs/architecture.md has the table.
type State string

// The states.
const (
	Idle      State = "Idle"
	Probing   State = "Probing"
	Blocking  State = "Blocking"
	Preparing State = "Preparing"
	Calling   State = "Calling"
	Helping   State = "Helping"
	Inherited State = "Inherited"
)

type thread struct {
	Thread
	tid   id.HomePID
	state State
	job   *job   // nil if it is Idle or Inherited
	queue []*job // a call without an answer is in job or here, so Cancel and a repeated request find it
	// unmade is the last call that was answered but not made. It may end with this agent: a host repeats
	// a request on a new connection only if it has no answer.
	unmade struct {
		first, seq id.Seq
		result     homeproxy.Result
	}
}

// job is a call of the guest or, if Seq is 0, work of the agent.
type job struct {
	Call
	first   id.Seq // serial number of the request that contained the call
	work    Work   // nil until the call is admitted
	inPlace bool
	more    bool               // work has a further call
	probed  *ledger.Descriptor // the file that the call names
	done    func()             // follows work of the agent; may be nil

	overtakes   bool          // it is rt_sigtimedwait, and the host has confirmed one of its signals after the request
	dropped     bool          // Cancel has answered it while it was Probing, Blocking or Preparing
	cancelled   bool          // it must be withdrawn or interrupted
	interrupted bool          // Thread.Interrupt was called for it
	asked       bool          // the host waits for Host.Lasts
	paused      bool          // both wait for a timer
	waited      time.Duration // the sum of these pauses
}

// New returns a Machine without threads.
func New(p Process, leader id.HomePID, events homeproxy.Recorder) *Machine {
	events.Note("start", 0, 0, 0)
	return &Machine{process: p, leader: leader, events: events, byTID: map[id.HomePID]*thread{}}
}

// Add adds a thread. An earlier agent may have left a call in its slot. born says that no copy has it.
func (m *Machine) Add(tid id.HomePID, port Thread, born bool) {
	m.Remove(tid)
	t := &thread{Thread: port, tid: tid, state: Idle}
	m.threads, m.byTID[tid] = append(m.threads, t), t
	if m.events.Note("thread", tid, port.Slot().Seq, 0); port.Slot().Busy {
		m.enter(t, Inherited, nil)
	}
	if born && m.guard != nil {
		m.guard.Born(tid)
	}
}

// Remove forgets a thread that has ended.
func (m *Machine) Remove(tid id.HomePID) {
	if t := m.byTID[tid]; t != nil {
		m.threads = slices.DeleteFunc(slices.Clone(m.threads), func(x *thread) bool { return x == t })
		delete(m.byTID, tid)
	}
}

func (m *Machine) enter(t *thread, s State, j *job) {
	if t.state != s {
		m.events.Note(string(s), t.tid, 0, 0)
	}
	t.state, t.job = s, j
}

// IsIdle reports whether thread tid makes no call.
func (m *Machine) IsIdle(tid id.HomePID) bool { return m.byTID[tid].state == Idle }

// Rung says that a slot or the ring of signals may have changed.
func (m *Machine) Rung() { m.attend() }

// Close ends all actions. The shadow stays as it is.
func (m *Machine) Close() { m.closed, m.host = true, nil }

// attend does all that can be done now. Signals come first: one that a call has raised must be pending
// when the call's result arrives.
func (m *Machine) attend() {
	if m.again = true; m.attending { // an action has caused this event
		return
	}
	for m.attending = true; m.again && !m.closed; {
		m.again = false
		var ready []*thread
		for _, t := range m.threads {
			if t.state != Idle && !t.Slot().Busy {
				ready = append(ready, t)
			}
		}
		m.takeSignals()
		for _, t := range ready {
			m.collect(t)
		}
		for _, t := range m.threads {
			m.advance(t)
			m.heedCancels(t)
		}
		m.askForCopy()
	}
	m.attending = false
}

// collect handles the end of the system call in the slot of t.
func (m *Machine) collect(t *thread) {
	j, was := t.job, t.state
	if j != nil && j.more && !j.dropped {
		m.start(t, j)
		return
	}
	switch m.enter(t, Idle, nil); was {
	case Calling:
		m.finish(t, j)
	case Probing:
		kind := t.Probed()
		if t.Restore(); !j.dropped {
			j.probed, t.queue = &kind, slices.Insert(t.queue, 0, j)
		}
	case Blocking:
		t.Restore()
		m.waitForSignals(t, j)
	case Helping:
		if t.Restore(); j.done != nil {
			j.done()
		}
	}
}

// help starts a call of the agent. The host may not have got the result that is in the slot.
func (m *Machine) help(t *thread, s State, j *job, w Work) {
	t.Save()
	m.enter(t, s, j)
	j.more = w.Start() == Preparing
}

// Do lets thread tid do work of the agent behind its other calls.
func (m *Machine) Do(tid id.HomePID, w Work) {
	t := m.byTID[tid]
	t.queue = append(t.queue, &job{work: w})
	m.attend()
}

// DoNow lets an idle thread do the work that plan returns for it, and then calls done. A busy thread may
// block for ever. frees says that the work frees memory. DoNow returns false if no thread can begin.
func (m *Machine) DoNow(plan func(id.HomePID) Work, frees bool, done func()) bool {
	i := slices.IndexFunc(m.threads, (*thread).isFree)
	if i < 0 || m.closed || frees && m.freeing || m.process.IsStopped() {
		return false
	}
	m.freeing = m.freeing || frees
	m.threads[i].queue = []*job{{work: plan(m.threads[i].tid), done: func() {
		m.freeing = m.freeing && !frees
		done()
	}}}
	m.attend()
	return true
}

// HasFreeThread reports whether a thread could begin work of DoNow.
func (m *Machine) HasFreeThread() bool { return slices.ContainsFunc(m.threads, (*thread).isFree) }

func (t *thread) isFree() bool { return t.state == Idle && len(t.queue) == 0 }

// Borrow takes the right to trace the shadow until Return, and reports whether it was free.
func (m *Machine) Borrow() bool {
	free := !m.traced
	m.traced = true
	return free
}

// Return undoes Borrow.
func (m *Machine) Return() {
	m.traced = false
	m.attend()
}

// IsTraced reports whether the right to trace the shadow is taken.
func (m *Machine) IsTraced() bool { return m.traced }

// Frees reports whether work of DoNow frees memory.
func (m *Machine) Frees() bool { return m.freeing }
