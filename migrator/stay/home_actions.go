package stay

import (
	"time"

	"mosix/internal/id"
)

// HomeAction is a task for the driver of a Home. It may concern another process than the event.
type HomeAction struct {
	Process id.Process
	Task    HomeTask
}

// HomeTask is Answer, Wake, or one of the types in this file.
type HomeTask interface{ homeTask() }

// Tasks that the driver does or starts at once, before the next step.
type (
	// Record writes the record into the region. Alone takes the process out of its family first.
	Record struct {
		State    State
		LeaseEnd Time
		Alone    bool
	}
	// SendRecall asks the host for a homecoming.
	SendRecall struct {
		Conn     Conn
		Cause    string
		Optional bool
	}
	// SendTurn lets a large copy begin.
	SendTurn struct{ Conn Conn }
	// SendUnprotect tells the host that home keeps no copy.
	SendUnprotect struct{ Conn Conn }
	// BreakOff makes the homecoming of an Offer fail. A Gentle one spares a guest that is frozen.
	BreakOff struct {
		Offer  Order
		Gentle bool
	}
	// Inquire asks the host whether it has the guest. Inquired follows.
	Inquire struct{}
	// AwaitIdle asks for ShadowIdle when the pause is over, and a thread of the shadow is idle.
	AwaitIdle struct{ Pause time.Duration }
	// ChargeCopy enters a frame into the guest's account. Relaxed: no call waits for its copy.
	ChargeCopy struct {
		CopyFrame
		Relaxed bool
	}
	// WakeTurns asks for TurnTick.
	WakeTurns struct{ At Time }
	// Close ends the stay. Its tasks that have not begun are dropped.
	Close struct{ Ended bool }
)

// Tasks that use the shadow, and take time. Those of one process run one after the other.
type (
	// Serve gives the connection to the shadow. Its frames are read only after that.
	Serve struct{ Conn Conn }
	// Disconnect closes a connection, and takes it from the shadow. Kill sends that frame first.
	Disconnect struct {
		Conn Conn
		Kill bool
	}
	// Examine asks for Examined.
	Examine struct{}
	// FreeMemory frees the memory of the shadow. With Hide the pages are the copy, and only become
	// inaccessible. FreeingBegan and FreeingEnded follow, or FreeingFailed.
	FreeMemory struct{ Hide bool }
	// DropCopy deletes the copy, and lets all calls pass. CopyDropped follows.
	DropCopy struct{}
	// CallHome gives a Patient Recall for a process that has lost its copy. Why is a sentence.
	CallHome struct{ Why string }
	// WarnShortage tells the user that a takeover or a copy waits for memory.
	WarnShortage struct{ Shortage }
	// TakeOver rebuilds the process from its copy. Rebuilt and Restored follow, or TakeoverFailed.
	// Why is "" if the host has been silent since Heard.
	TakeOver struct {
		Why       string
		Heard     Time
		Overdraws bool // home lacks the memory, but an urgent signal must not wait
	}
	// Resume lets the process continue from the image in its region. Restored follows.
	Resume struct{}
	// KillLost kills a process that cannot continue. Denied: the host says that it has no such guest.
	KillLost struct {
		Heard  Time
		Denied bool
	}
	// EndBySignal ends the process by a signal that cannot reach its guest.
	EndBySignal struct{ Signal int }
)

func (Answer) homeTask()        {}
func (Wake) homeTask()          {}
func (Record) homeTask()        {}
func (SendRecall) homeTask()    {}
func (SendTurn) homeTask()      {}
func (SendUnprotect) homeTask() {}
func (BreakOff) homeTask()      {}
func (Inquire) homeTask()       {}
func (AwaitIdle) homeTask()     {}
func (ChargeCopy) homeTask()    {}
func (WakeTurns) homeTask()     {}
func (Close) homeTask()         {}
func (Serve) homeTask()         {}
func (Disconnect) homeTask()    {}
func (Examine) homeTask()       {}
func (FreeMemory) homeTask()    {}
func (DropCopy) homeTask()      {}
func (CallHome) homeTask()      {}
func (WarnShortage) homeTask()  {}
func (TakeOver) homeTask()      {}
func (Resume) homeTask()        {}
func (KillLost) homeTask()      {}
func (EndBySignal) homeTask()   {}
