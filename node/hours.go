package node

import (
	"context"
	"fmt"
	"time"

	"mosix/internal/hours"
	"mosix/internal/owner"
	"mosix/node/api"
	"mosix/node/control"
)

// This file closes the node to guests for a time: outside guest_hours, and after mosixctl block --for.

// recess is a time in which the node takes no guests. The zero recess means that it takes them.
type recess struct {
	what, why string // as presence.closed returns them; what is api.OffHours or api.Paused
	until     int64  // when the node takes guests again, in Unix milliseconds
}

// timeOff is the effect of one mosixctl block --for.
type timeOff struct {
	Until time.Time `json:"until"`
	By    string    `json:"by"` // the user's name
}

// settle forgets a time that is over, and shortens one that a step of the clock has made too long.
func (t *timeOff) settle(now time.Time) {
	if !t.Until.After(now) {
		*t = timeOff{}
	} else if latest := now.Add(api.LongestPause); t.Until.After(latest) {
		t.Until = latest
	}
}

// recessAt returns the recess at the local time now.
func (w wishes) recessAt(now time.Time, allowed hours.Week) recess {
	off := w.UserPause
	if w.RootPause.Until.After(off.Until) {
		off = w.RootPause
	}
	what, why, from := api.OffHours, fmt.Sprintf("outside its guest_hours (%s)", allowed), now
	if off.Until.After(now) {
		by := fmt.Sprintf("paused by %s (mosixctl block --for)", off.By)
		if from = off.Until.In(now.Location()); !allowed.Contains(from) {
			by += ", and then " + why
		}
		what, why = api.Paused, by
	} else if allowed.Contains(now) {
		return recess{}
	}
	until := allowed.Next(from)
	return recess{what, fmt.Sprintf("it is %s until %s", why, api.Minute(until)), until.UnixMilli()}
}

// seated returns the name of the asker, who must be at the machine.
func (p *presence) seated(ctx context.Context, asker control.Asker) (string, error) {
	if asker.Remote {
		return "", fmt.Errorf("%w: only root may do this from another node; type the command at %s itself", control.ErrForbidden, p.name)
	}
	name, err := owner.AtSeat(ctx, asker.UID)
	if err != nil {
		return "", fmt.Errorf("%w: only root may do this now, because logind cannot say who is at the machine: %w", control.ErrForbidden, err)
	}
	if name == "" {
		return "", fmt.Errorf("%w: only root and the person at the machine may do this. You have no active session at the screen of %s (see loginctl), and ssh does not count", control.ErrForbidden, p.name)
	}
	return name, nil
}

// pauseGuests closes the node for the time d, in place of an earlier pause with the same rights.
func (p *presence) pauseGuests(ctx context.Context, asker control.Asker, d time.Duration) error {
	if asker.Root() {
		return p.order(func(w *wishes) { w.RootPause = timeOff{p.wallClockLocked().Add(d), "root"} })
	}
	name, err := p.seated(ctx, asker)
	if err != nil {
		return fmt.Errorf("block --for: %w", err)
	}
	return p.order(func(w *wishes) { w.UserPause = timeOff{p.wallClockLocked().Add(d), name} })
}

// unblock ends all blocks for root. The person at the machine can end only a user's pause.
func (p *presence) unblock(ctx context.Context, asker control.Asker) error {
	if asker.Root() {
		return p.order(func(w *wishes) { w.apply(api.OpUnblock) })
	}
	p.mu.Lock()
	w := p.own.wishes
	p.mu.Unlock()
	switch {
	case w.Blocked || w.RootPause != timeOff{}:
		return fmt.Errorf("unblock: %w: root has blocked this node, so only root may unblock it", control.ErrForbidden)
	case w.UserPause == timeOff{}:
		return fmt.Errorf("unblock: %w: no mosixctl block --for is in effect, and only root may change the other settings of this node", control.ErrForbidden)
	}
	if _, err := p.seated(ctx, asker); err != nil {
		return fmt.Errorf("unblock: %w", err)
	}
	return p.order(func(w *wishes) { w.UserPause = timeOff{} })
}

// wallClockLocked returns the local time of the machine. It has no monotonic reading, because that
// clock stands still during a sleep.
func (p *presence) wallClockLocked() time.Time {
	return time.Now().Add(time.Duration(p.conf.ClockSkew)).Round(0).In(p.own.zone)
}

// recessLocked returns the recess at this moment. Nothing is computed in advance, so a step of the
// clock or a sleep takes effect at once.
func (p *presence) recessLocked() recess {
	return p.own.recessAt(p.wallClockLocked(), p.current().GuestHours.Week)
}

// lookAtZone reads the time zone of the machine. Its calls must not overlap.
func (p *presence) lookAtZone() {
	zone, err := p.zoneFile.Read()
	if err != nil {
		p.log.Warn("cannot read the time zone: guest_hours follow the last one, or UTC", "err", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.own.zone = zone
}

// announce records the beginning, the change or the end of a recess.
func (p *presence) announce(was, is recess) {
	if is == was {
		return
	}
	text := "the node takes no guests: " + is.why
	switch {
	case is.what != "":
	case was.what == api.OffHours:
		text = "the node is within its guest_hours again"
	default:
		text = "the pause for guests is over"
	}
	p.log.Info(text)
	p.event(api.Event{Kind: api.EventOwner, Text: text})
}
