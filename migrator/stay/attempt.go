package stay

import "slices"

// mostRepeats limits the repeats of a move whose family keeps changing, for example by forks.
const mostRepeats = 4

// Relatives describes the other members of a family that is about to leave.
type Relatives []Life

// Shrink reports whether a member ends. A refusal or a failure then says nothing about the others.
func (r Relatives) Shrink() bool {
	return slices.ContainsFunc(r, func(x Life) bool { return x != Alive })
}

// Attempt describes an attempt to leave home that has failed.
type Attempt struct {
	Earlier   int // attempts of the same move
	Process   Life
	Relatives Relatives
	Changed   bool // the family has got a new member, or its memory is no longer as it was judged
	Separable bool // a relative cannot come along, and the process could leave without it
}

// Sequel is what follows an Attempt.
type Sequel uint8

// The sequels.
const (
	GiveUp Sequel = iota
	Repeat
	RepeatAlone
)

// Sequel decides whether the move goes on.
func (a Attempt) Sequel() Sequel {
	changed := a.Changed || a.Process != Dead && a.Relatives.Shrink()
	switch {
	case changed && a.Earlier < mostRepeats:
		return Repeat
	case !changed && a.Separable:
		return RepeatAlone
	}
	return GiveUp
}
