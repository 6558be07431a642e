package stay

import (
	"fmt"
	"slices"
)

// Phase says where a process is, as one side knows it.
type Phase string

// The phases at home. HomePhases explains them.
const (
	AtHome      Phase = "AtHome"
	Kept        Phase = "Kept"
	Leaving     Phase = "Leaving"
	Parked      Phase = "Parked"
	Unconfirmed Phase = "Unconfirmed"
	Away        Phase = "Away"
	Returning   Phase = "Returning"
	Landing     Phase = "Landing"
	Ready       Phase = "Ready"
	Undecided   Phase = "Undecided"
	TakingOver  Phase = "TakingOver"
	Restoring   Phase = "Restoring"
	Ending      Phase = "Ending"
	Ended       Phase = "Ended"
)

// The phases on a host. HostPhases explains them.
const (
	Running    Phase = "Running"
	Copying    Phase = "Copying"
	Cancelling Phase = "Cancelling"
	Sending    Phase = "Sending"
	Frozen     Phase = "Frozen"
	Sent       Phase = "Sent"
	Fenced     Phase = "Fenced"
	Gone       Phase = "Gone"
)

// Rule describes a phase, and lists the phases that may follow it.
type Rule struct {
	Phase   Phase
	Meaning string
	Next    []Change
}

// Change is a permitted change of phase.
type Change struct {
	To   Phase
	When string
}

var (
	toEnded    = Change{Ended, "shadow ends"}
	toTakeover = Change{TakingOver, "host lost, with copy"}
	toGone     = Change{Gone, "guest ends"}
)

// HomePhases has all changes of phase at home. A new agent begins in the phase that the record names.
var HomePhases = []Rule{
	{AtHome, "The process runs at home.",
		[]Change{{Leaving, "move begins"}, {Kept, "reserved"}}},
	{Kept, "It must not move, for example during a checkpoint.",
		[]Change{{AtHome, "released"}}},
	{Leaving, "Its memory is sent to a host.",
		[]Change{{Parked, "host is ready"}, {AtHome, "move fails"}}},
	{Parked, "It is a shadow. Commit was not sent.",
		[]Change{{Unconfirmed, "Commit"}, {Leaving, "move fails"}, toEnded}},
	{Unconfirmed, "The guest may run. The process can still continue as it left.",
		[]Change{{Away, "guest connects"}, {Leaving, "host aborts"}, {Restoring, "lease ends"}, toTakeover, {Ending, "fatal signal"}, toEnded}},
	{Away, "The guest is known to have run, and home makes its calls.",
		[]Change{{Returning, "offer"}, toTakeover, {Ending, "lost, or fatal signal"}, toEnded}},
	{Returning, "Its memory comes home. Home still makes its calls, but takes no copy.",
		[]Change{{Landing, "last image"}, {Away, "move fails"}, toEnded}},
	{Landing, "The guest is frozen. Home completes the memory of the shadow.",
		[]Change{{Ready, "image stored"}, {Away, "move fails"}}},
	{Ready, "Home could continue from the last image, and waits for Commit.",
		[]Change{{Restoring, "Commit"}, {Undecided, "no Commit"}}},
	{Undecided, "Commit has not arrived. The guest may run again, or never.",
		[]Change{{Away, "guest connects"}, {Restoring, "lease ends"}, toTakeover, {Ending, "fatal signal"}, toEnded}},
	{TakingOver, "Home serves the guest no more, and rebuilds the process from its copy.",
		[]Change{{Restoring, "rebuilt"}, {Ending, "copy lost, or fatal signal"}, toEnded}},
	{Restoring, "The shadow becomes the process again, and may already run.",
		[]Change{{AtHome, "runs"}, toEnded}},
	{Ending, "Home ends the process, because its guest is out of reach, or does not fit into home.",
		[]Change{toEnded}},
	{Ended, "The process has ended while it was away.", nil},
}

// HostPhases has all changes of phase on a host.
var HostPhases = []Rule{
	{Running, "The guest computes.",
		[]Change{{Copying, "copy begins"}, {Sending, "must go home"}, toGone}},
	{Copying, "A copy is on its way.",
		[]Change{{Running, "copy ends"}, {Cancelling, "must go home"}, toGone}},
	{Cancelling, "A homecoming waits until the cancelled copy has let go of the guest.",
		[]Change{{Running, "copy ends"}, toGone}},
	{Sending, "Its memory is sent home.",
		[]Change{{Frozen, "threads stopped"}, {Running, "move fails"}, toGone}},
	{Frozen, "It must not attach. Its connection still renews the lease.",
		[]Change{{Sent, "last image"}, {Running, "move fails"}, toGone}},
	{Sent, "It has no connection, and its lease is not renewed.",
		[]Change{{Gone, "runs at home"}, {Fenced, "Commit unanswered"}, {Running, "move fails"}}},
	{Fenced, "The process may run at home, so the guest never runs again.",
		[]Change{{Gone, "lease ends"}}},
	{Gone, "The guest is killed and removed.", nil},
}

// In reports whether p is one of some.
func (p Phase) In(some ...Phase) bool { return slices.Contains(some, p) }

// ForbiddenError reports a change of phase that the rules do not list. It is a bug in the machine
// or its driver. The phase stays, and the rest of the event is not handled.
type ForbiddenError struct{ From, To Phase }

func (e *ForbiddenError) Error() string {
	return fmt.Sprintf("a stay must not change from the phase %s to %s", e.From, e.To)
}

// mustAllow ends the step with a ForbiddenError, unless rules list the change.
func mustAllow(rules []Rule, from, to Phase) {
	for _, r := range rules {
		if r.Phase == from && slices.ContainsFunc(r.Next, func(c Change) bool { return c.To == to }) {
			return
		}
	}
	panic(&ForbiddenError{from, to})
}

// guarded returns the error of step, or that of mustAllow. One broken stay must not end the agent.
func guarded(step func() error) (err error) {
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case *ForbiddenError:
			err = cause
		default:
			panic(cause)
		}
	}()
	return step()
}
