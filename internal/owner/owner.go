// Package owner finds out whether a person uses the machine. It changes nothing on the machine. Its
// one invariant: without evidence of use, the owner counts as absent. So on a machine without a
// seat (display and keyboard) the owner is always absent.
package owner

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Machine detects the owner from the login sessions and the input devices of this machine.
type Machine struct {
	Sessions *Logind
	Devices  *Devices
}

// Present reports whether a person uses the machine, and the evidence for either answer. idle is
// the time after the last input until the owner counts as absent.
func (m *Machine) Present(now time.Time, idle time.Duration) (yes bool, why string) {
	return judge(now, idle, m.Sessions.Sessions(), m.Devices.Input())
}

// Session is a login session, as logind shows it on D-Bus. The files in /run/systemd/sessions lack
// Idle and Locked.
type Session struct {
	UID                     uint32
	User, Seat, Class, Type string

	Active, Remote, Locked bool

	Idle      bool
	IdleSince time.Time // last change of Idle; in a text session the last input; zero: unknown
}

// inFront reports whether s is the active local user session of a seat, which has the display and
// keyboard.
func (s Session) inFront() bool { return s.Active && !s.Remote && s.Seat != "" && s.ofUser() }

// ofUser reports whether s belongs to an ordinary user. Classes such as user-early do; greeter and lock-screen do not.
func (s Session) ofUser() bool { return s.Class == "user" || strings.HasPrefix(s.Class, "user-") }

// usedFromAfar reports whether s is a desktop that has said that it is in use, without input from a device.
func (s Session) usedFromAfar(in Input) bool {
	if s.Type != "x11" && s.Type != "wayland" || !s.ofUser() || !s.Active || s.Locked || s.Idle || s.IdleSince.IsZero() {
		return false
	}
	return !s.inFront() || !in.Since.IsZero() && s.IdleSince.After(in.Since) && s.IdleSince.Sub(in.Last) > time.Minute
}

// Input summarizes the use of all input devices.
type Input struct {
	Since  time.Time // start of the observation; zero: there is no input device
	Last   time.Time // time of the last input; zero: no input was observed
	Device string    // path of the device that sent the last input
}

// judge reports whether the owner is present, and why. A locked screen means absent, even if the
// mouse is moved. Otherwise the time of the last input decides, because some desktops never set
// IdleHint. If there is no input device, IdleHint alone decides.
func judge(now time.Time, idle time.Duration, all []Session, in Input) (bool, string) {
	var front []Session
	locked := 0
	for _, s := range all {
		if s.usedFromAfar(in) {
			return true, s.User + " uses a remote desktop"
		}
		if s.inFront() {
			front = append(front, s)
			if s.Locked {
				locked++
			}
		}
	}
	if locked > 0 && locked == len(front) {
		return false, fmt.Sprintf("the session of %s on %s is locked", front[0].User, front[0].Seat)
	}
	recent := func(t time.Time) bool { return !t.IsZero() && now.Sub(t) < idle }
	if recent(in.Last) {
		return true, fmt.Sprintf("%s was used %s ago", in.Device, ago(now, in.Last))
	}
	why := ""
	for _, s := range front {
		who := fmt.Sprintf("%s has an active session on %s", s.User, s.Seat)
		text := s.Type == "tty" && !s.IdleSince.IsZero()
		switch {
		case s.Locked:
		case text && recent(s.IdleSince):
			return true, fmt.Sprintf("%s, used %s ago", who, ago(now, s.IdleSince))
		case s.Idle:
			why = who + ", which is idle"
		case text:
			why = fmt.Sprintf("%s, last used %s ago", who, ago(now, s.IdleSince))
		case in.Since.IsZero():
			return true, who
		case in.Last.IsZero() && recent(in.Since): // the last input may be from just before this agent started
			return true, who
		default:
			why = fmt.Sprintf("%s, without input for %s", who, ago(now, slices.MaxFunc([]time.Time{in.Since, in.Last}, time.Time.Compare)))
		}
	}
	return false, why
}

// ago formats the time since t in seconds or minutes.
func ago(now, t time.Time) string {
	if d := now.Sub(t); d >= 2*time.Minute {
		return fmt.Sprintf("%.0f min", d.Minutes())
	}
	return fmt.Sprintf("%.0f s", max(now.Sub(t), 0).Seconds())
}
