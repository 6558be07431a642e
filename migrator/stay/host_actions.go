package stay

import "time"

// HostAction is a task for the driver of a Host. It may concern another guest than the event.
type HostAction struct {
	Guest Guest
	Task  HostTask
}

// HostTask is Answer, Wake, or one of the types in this file.
type HostTask interface{ hostTask() }

// Tasks that the driver does or starts at once, before the next step.
type (
	// SetLease tells the keeper when to kill the guest.
	SetLease struct{ End Time }
	// Use lets the calls of the guest use the connection that has attached.
	Use struct{}
	// HangUp closes the connection to home.
	HangUp struct{}
	// Reattach says that BeginAttach is no longer refused with ErrOnItsWay.
	Reattach struct{}
	// WakeCopier asks for CopyDue, if a copy is due.
	WakeCopier struct{}
	// CancelCopy gives the copy under way up. CopyEnded follows.
	CancelCopy struct{ Why string }
	// SendHome makes a homecoming. Each member gets Froze, ImageLeaves and ShortenLease, as far as the
	// move gets. Then the guest of this action gets MoveEnded.
	SendHome struct {
		Members  []Guest
		Cause    string
		Optional bool // give up if the freeze would be too long
		AtOnce   bool // freeze first
	}
	// CancelMove makes that homecoming fail. A Gentle one spares a guest that is frozen.
	CancelMove struct{ Gentle bool }
	// KillGuest kills a protected guest, so that home takes over. Died follows.
	KillGuest struct{}
	// Remove kills the guest if it lives, and frees all that belongs to it. Removed follows.
	Remove struct{}
)

// Tasks that the driver does before it returns to the source of the event.
type (
	// StartCopies protects the guest of an earlier agent.
	StartCopies struct{}
	// StopCopies lets the guest's calls pass without copies.
	StopCopies struct{}
	// AskTurn asks home for a turn.
	AskTurn struct{ ForCall bool }
	// CountWait records how long a call has waited for a turn.
	CountWait struct{ For time.Duration }
	// ConfirmLease tells home that the long lease has arrived.
	ConfirmLease struct{}
	// SendDied sends the wait status of the guest.
	SendDied struct{ Status int }
	// WarnStatusLost logs that home will never get it.
	WarnStatusLost struct{ Status int }
)

func (Answer) hostTask()         {}
func (Wake) hostTask()           {}
func (SetLease) hostTask()       {}
func (Use) hostTask()            {}
func (HangUp) hostTask()         {}
func (Reattach) hostTask()       {}
func (WakeCopier) hostTask()     {}
func (CancelCopy) hostTask()     {}
func (SendHome) hostTask()       {}
func (CancelMove) hostTask()     {}
func (KillGuest) hostTask()      {}
func (Remove) hostTask()         {}
func (StartCopies) hostTask()    {}
func (StopCopies) hostTask()     {}
func (AskTurn) hostTask()        {}
func (CountWait) hostTask()      {}
func (ConfirmLease) hostTask()   {}
func (SendDied) hostTask()       {}
func (WarnStatusLost) hostTask() {}
