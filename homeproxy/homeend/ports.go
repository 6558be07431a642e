package homeend

import (
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/ledger"
	"mosix/internal/id"
)

// Process is the shadow.
type Process interface {
	ledger.Process
	After(d time.Duration, event func())
	IsStopped() bool
	IsOutdated() bool // a file has changed of which the guest maps an old copy

	Oldest() (s Signal, full, ok bool) // looks at the ring of signals; s.Ticket is always valid
	Pop()                              // removes that signal

	Opened(fd int32)          // the guest has a new descriptor that a takeover would close
	Forget(homeproxy.Request) // the request may change descriptors
}

// Thread is a thread of the shadow, and its slot in the region.
type Thread interface {
	Slot() Slot
	Exists() bool
	Sleeps() bool // it has begun the call in its slot, and does not run
	Save()        // keeps the result of the guest's last call during a call of the agent
	Restore()
	// Answer fills the slot as if the stub had made a call.
	Answer(seq id.Seq, ret int64)
	// Interrupt begins to stop the thread. Machine.EndCall may follow, and Machine.Interrupted must.
	Interrupt()

	Examine(*Call) Nature
	// Plan does not touch the slot of a repeated call. inPlace says that the call needs the program's memory.
	Plan(*Call) (w Work, inPlace bool)
	Probe(*Call) Work // looks at the file that the call names
	Probed() ledger.Descriptor
	Block(mask, set uint64) Work // leaves the signals in set blocked until the next call
	Lose(*Call) (ret int64)      // fails a call whose serial number has passed; the error of an owed one is kept
}

// Slot is what the region says about a thread. The next agent finds the same.
type Slot struct {
	Seq    id.Seq // the guest's last call that the stub has got
	Result int64  // of that call, if Saved is true or Busy is false
	Saved  bool
	Busy   bool  // the last call, which may be the agent's, has not ended
	Ret    int64 // its result
}

// Nature is what only the shadow knows about a call.
type Nature uint8

// The natures.
const (
	Plain       Nature = iota
	Harmless           // it has no effect, whatever the ledger says
	OnlyAtHome         // the shadow cannot make it exactly
	SignalsSelf        // it sends the process a signal that a thread of the shadow records
	Aimable            // the same, and Call.Aimed can choose the thread
)

// Work is a system call, and the calls that prepare it.
type Work interface {
	// Start hands the next of these calls to the stub. It returns Preparing, Calling, or Idle if it cannot.
	Start() State
	// Result reads the result from the slot. If ok is false, Machine.Tell brings it later.
	Result() (res homeproxy.Result, ok bool)
	// Complete follows Result for the last call of a request. used says that the process gets res.
	Complete(res *homeproxy.Result, used bool)
}

// Stopped is a thread of the shadow in a ptrace stop, whose slot has the result of its call.
type Stopped interface {
	Pass()    // moves it behind its system call, from where it would publish the result
	Publish() // marks the slot as done
	Rest()    // moves it into the stub's loop
}

// Host is a connection to the host. Its methods queue frames.
type Host interface {
	Result(tid id.HomePID, seq id.Seq, res homeproxy.Result)
	Signal(Signal)
	Stopped(yes bool)
	WantsCopy(Urgency)
	Lasts(tid id.HomePID, seq id.Seq, yes bool)
}

// Store has the copy and the journal of the ledger. It outlives the agent.
type Store interface {
	End() int64 // the position of the next record
	Append(ledger.Entry) error
	Trim(before int64) error
	IsValid() bool    // it has a copy
	Failed(why error) // Append has failed, so the process must come home by a takeover
	GiveUp()          // frees the copy
	Take() error      // records that a takeover has begun
}
