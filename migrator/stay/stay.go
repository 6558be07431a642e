package stay

import (
	"errors"
	"time"

	"mosix/internal/id"
)

// Time is a reading of CLOCK_BOOTTIME. It is above 0, so 0 stands for no time.
type Time = time.Duration

// Leases has the lengths of the two leases.
type Leases struct {
	Short time.Duration // around Commit, while the process could still continue at home
	Long  time.Duration
}

// Life is what /proc shows of a process at home. Drivers report it with a failure, which the end of
// the process may have caused.
type Life uint8

// A process only moves down this list.
const (
	Alive Life = iota
	Dying      // it was killed or exits, and is no zombie until its memory is free
	Dead
)

// Order names an order. The driver gives each one a new number above 0.
type Order uint64

// Answer ends an order. Each order says which of the further fields it sets.
type Answer struct {
	Order Order
	Err   error // nil: it is granted, or done

	Host      id.Node
	Lease     time.Duration
	Short     bool
	Protected bool
	Overdraws bool
	Members   []id.Process
	Failure   error
}

// Cancel says that the time of an order is up, or that its caller has left. The order still gets its Answer.
type Cancel struct{ Order Order }

// Tick says that time has passed. It follows Wake. At home it also comes about once a second, when
// the shadow has run, and when gossip has news about the host.
type Tick struct{}

// Wake asks for Tick at a time. It replaces the last Wake of the process.
type Wake struct{ At Time }

// Reasons why an event is refused, or an order fails.
var (
	ErrNotAway      = errors.New("the process is not away on that host, or has another epoch")
	ErrDismissed    = errors.New("the guest may no longer run")
	ErrStale        = errors.New("the connection is no longer in use")
	ErrNotNow       = errors.New("the stay is in another phase")
	ErrMoving       = errors.New("the process is being moved")
	ErrAway         = errors.New("the process runs on another node")
	ErrAlreadyThere = errors.New("the process already runs there")
	ErrKilled       = errors.New("the process was killed")
	ErrCancelled    = errors.New("the order was cancelled")
	ErrInterrupted  = errors.New("the command was interrupted")
	ErrGivenUp      = errors.New("its host has given the move up")
	ErrTooLate      = errors.New("its host did not send it home within a minute")
	ErrCopy         = errors.New("the process continues from its copy, or has just lost it")
	ErrFreezer      = errors.New("the control group of the process is frozen")
	ErrFreeing      = errors.New("its shadow is still freeing memory")
	ErrAttached     = errors.New("received Commit after the guest had attached again: the guest runs on at its host")
	ErrOnItsWay     = errors.New("it is already on its way home")
	ErrLeaseEnds    = errors.New("the lease of the guest is about to expire")
)

// alarm is the time of the Wake that has not fired yet, or 0.
type alarm struct{ at Time }

// advanceTo moves the alarm to the first future deadline, and reports whether that is earlier.
func (a *alarm) advanceTo(deadlines []Time, now Time) (moved bool) {
	for _, at := range deadlines {
		if at > now && (a.at == 0 || at < a.at) {
			a.at = at
			moved = true
		}
	}
	return moved
}

func (a *alarm) tick(now Time) {
	if now >= a.at {
		a.at = 0
	}
}
