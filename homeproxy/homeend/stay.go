package homeend

import "cmp"

// Stay decides which instance of a process may run. It lasts while the process is away, also when a failed
// homecoming replaces the Machine. Its zero value is in the phase Away.
type Stay struct {
	phase    Phase
	attaches int    // since the last image arrived
	doom     string // why home takes over
}

// Phase is the state of a Stay.
type Phase uint8

// The phases. From Home on, the guest may no longer run.
const (
	Away      Phase = iota
	Returning       // its last image has arrived
	Home            // it continues from that image
	Taking          // it continues from its copy
	Expired         // its lease has ended, or those of its whole family
)

// Phase returns the phase. Home serves a host only in Away.
func (s *Stay) Phase() Phase { return s.phase }

// IsClaimed reports whether the guest may no longer run.
func (s *Stay) IsClaimed() bool { return s.phase >= Home }

// Attach says that the host asks for a lease, and reports whether it gets one.
func (s *Stay) Attach() bool {
	s.attaches++
	return !s.IsClaimed()
}

// Attaches returns how often the host has attached since the last image. After that, the image is old.
func (s *Stay) Attaches() int { return s.attaches }

// Final says that the last image has arrived.
func (s *Stay) Final() { s.phase, s.attaches = max(s.phase, Returning), 0 }

// Settled says that a homecoming has ended. Without Claim, the guest goes on.
func (s *Stay) Settled() {
	if s.phase == Returning {
		s.phase = Away
	}
}

// Claim lets a family continue from its last images, unless one of its guests has attached since.
func Claim(family ...*Stay) bool {
	for _, s := range family {
		if s.attaches > 0 {
			return false
		}
	}
	for _, s := range family {
		s.phase = Home
	}
	return true
}

// Doom asks for a takeover, unless why is empty. It returns the first reason that was given.
func (s *Stay) Doom(why string) string {
	s.doom = cmp.Or(s.doom, why)
	return s.doom
}

// Take begins or repeats a takeover. It returns false if the process has come home.
func (s *Stay) Take(why string) bool {
	if s.IsClaimed() && s.doom == "" {
		return false
	}
	s.phase, s.doom = Taking, s.Doom(why)
	return true
}

// Expire says that the lease has ended.
func (s *Stay) Expire() { s.phase = Expired }
