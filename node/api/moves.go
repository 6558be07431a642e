package api

import (
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
)

// Causes of moves: values of Move.Cause.
const (
	CauseCommand  = "command"   // mosixctl migrate, run or bench
	CauseBalancer = "balancer"  // the policy decided
	CauseComeHome = "come-home" // the guest made a system call that only home can serve
	CauseOwner    = "owner"     // the owner of the host came back
	// CauseLost is not a real move: the process was killed because its host did not answer before
	// the lease expired.
	CauseLost     = "lost"
	CauseShutdown = "shutdown" // an agent stops or a node is removed, so processes go home
	CauseSleep    = "sleep"    // the host or the home is about to sleep
	CauseBattery  = "battery"  // the host runs on battery
	CauseHours    = "hours"    // the guest_hours of the host have ended
	CauseUser     = "user"     // the user has chosen to keep the process at home
	CauseWatched  = "watched"  // another process polls its CPU time or memory in /proc
	// CauseTakeover says that the host was lost, and the process continued at home from its copy.
	CauseTakeover = "takeover"
)

// Moves answers GET /v1/moves: the latest moves of processes whose home is this node, oldest first.
// An agent remembers at least the last 1000.
type Moves struct {
	Moves []Move `json:"moves"`
}

// Move is a move that has ended: it succeeded, was refused, or failed.
type Move struct {
	PID         id.HomePID     `json:"pid"`
	Home        id.Node        `json:"home"`
	From        id.Node        `json:"from"`
	To          id.Node        `json:"to"`
	Cause       string         `json:"cause"`
	Reason      string         `json:"reason,omitempty"` // the balancer's reason, as text
	Result      string         `json:"result"`
	Strategy    string         `json:"strategy"`
	Epoch       id.Epoch       `json:"epoch"` // epoch of the process after the move
	FreezeMS    float64        `json:"freeze_ms"`
	TotalMS     float64        `json:"total_ms"`
	Bytes       uint64         `json:"bytes"`
	Rounds      int            `json:"rounds"`
	Refusals    image.Refusals `json:"refusals"`
	Error       string         `json:"error,omitempty"`
	EndedUnixMS int64          `json:"ended_unix_ms"`
	// Name is the name of the program. Only its user and root get it.
	Name string `json:"name,omitempty"`
	// Call is the system call that caused a move with CauseComeHome, or a phrase for another event.
	Call string `json:"call,omitempty"`
	// RepeatedSeconds is the work since the last copy, which the process does again after a takeover.
	RepeatedSeconds float64 `json:"repeated_seconds,omitempty"`
	// SavedSeconds is set for a move to a host. It is the Gain.SavedSeconds of the stay there, and
	// changes until the process leaves.
	SavedSeconds *float64 `json:"saved_seconds,omitempty"`
}

// Milliseconds converts d to milliseconds, the unit of the duration fields whose names end in MS.
func Milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
