package ferry

import (
	"errors"

	"mosix/internal/image"
	"mosix/internal/region"
	"mosix/internal/tracer"
	"mosix/migrator/pages"
)

// Passage is one end of a move, or a takeover. It runs while its caller ranges over Events. It knows
// nothing of the stay: it reports how far it has come, and the caller may object.
type Passage struct {
	// The result, after the last event.
	Outcome
	Image *image.Family // from which the processes run at home, even with Err; otherwise nil
	Err   error

	run       func()
	yield     func(Event) bool
	objection error
}

// Events makes the passage. It stands still during each event. The body of the loop may run on the
// tracer's thread, so that a freeze waits for no other one. That body must not use defer or leave the loop.
func (p *Passage) Events(yield func(Event) bool) {
	p.yield = yield
	p.run()
}

// Object makes the passage fail at the current event, if that permits it. A nil error does nothing.
func (p *Passage) Object(err error) { p.objection = errors.Join(p.objection, err) }

// tell reports an event that permits no objection.
func (p *Passage) tell(e Event) {
	p.objection = nil
	p.yield(e)
}

// ask reports an event, and returns the objection.
func (p *Passage) ask(e Event) error {
	p.tell(e)
	return p.objection
}

// Event is one of the types below. Member is an index into Offer.Family.
type Event interface{ event() }

// The events of Send, in their order.
type (
	// Captured has an image before it is sent. The caller may add to it.
	Captured struct {
		Member int
		Image  *image.Process
	}
	// Parked says that the processes are shadows, and that the target answers. It permits an objection.
	Parked struct {
		Records   []*image.Family
		Regions   []*region.Region
		Protected bool // the target sends copies
	}
	// Committing precedes Commit. After it, a new agent must not unpark the processes.
	Committing struct{}
	// Unparking says that the move has failed. After an objection the processes stay shadows.
	Unparking struct{}
)

// The events of Receive.
type (
	// Offered permits an objection, which must be a *RefusedError.
	Offered struct{}
	// Starting says that Commit has arrived. The caller must begin to serve the guests.
	Starting struct{ Guests []*Arrived }
	// Released says that the guests run, and would survive this agent. Only now may they attach,
	// because home then gives up the image from which their processes could continue.
	Released struct{}
)

// The events of SendHome.
type (
	// Froze says that a guest is stopped until the end of the move. It may be repeated.
	Froze struct{ Member int }
	// ImagesLeave precedes the Final frame.
	ImagesLeave struct{}
	// HomeIsReady precedes Commit. The caller must shorten the leases to Env.MoveLease.
	HomeIsReady struct{}
)

// The events of Welcome. TakeOver has only Stored and Resuming.
type (
	// ImageArrived has the last image of a member, and the memory that its shadow still lacks. The
	// caller must close the shadow, or object.
	ImageArrived struct {
		Member int
		Image  *image.Family
		Shelf  *pages.Shelf
	}
	// Stored says that the shadows have their memory, and the regions their images. It permits an objection.
	Stored struct{}
	// LeasesShortened repeats what the host has said after HomeIsReady.
	LeasesShortened struct{}
	// CommitArrived permits the last objection.
	CommitArrived struct{}
	// Resuming says that a member is about to run. The caller may set *Follower.
	Resuming struct {
		Member   int
		Follower *tracer.Follower
	}
	// Abandoned says that the caller must open a shadow again. Image is the new one in its region, or nil.
	Abandoned struct {
		Member int
		Image  *image.Family
	}
)

func (Captured) event()        {}
func (Parked) event()          {}
func (Committing) event()      {}
func (Unparking) event()       {}
func (Offered) event()         {}
func (Starting) event()        {}
func (Released) event()        {}
func (Froze) event()           {}
func (ImagesLeave) event()     {}
func (HomeIsReady) event()     {}
func (ImageArrived) event()    {}
func (Stored) event()          {}
func (LeasesShortened) event() {}
func (CommitArrived) event()   {}
func (Resuming) event()        {}
func (Abandoned) event()       {}
