package node

import (
	"context"
	"fmt"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/hours"
	"mosix/internal/id"
	"mosix/internal/owner"
	"mosix/node/api"
	"mosix/node/control"
)

// This file closes the node to guests for a time: outside guest_hours, and after mosixctl block --for.

// recess is a time in which the node takes no guests. The zero recess means that it takes them.
type recess struct {
	what, why string // as Node.closed returns them; what is api.OffHours or api.Paused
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
func (n *Node) seated(ctx context.Context, asker control.Asker) (string, error) {
	if asker.Remote {
		return "", fmt.Errorf("%w: only root may do this from another node; type the command at %s itself", control.ErrForbidden, n.name)
	}
	name, err := owner.AtSeat(ctx, asker.UID)
	if err != nil {
		return "", fmt.Errorf("%w: only root may do this now, because logind cannot say who is at the machine: %w", control.ErrForbidden, err)
	}
	if name == "" {
		return "", fmt.Errorf("%w: only root and the person at the machine may do this. You have no active session at the screen of %s (see loginctl), and ssh does not count", control.ErrForbidden, n.name)
	}
	return name, nil
}

// pauseGuests closes the node for the time d, in place of an earlier pause with the same rights.
func (n *Node) pauseGuests(ctx context.Context, asker control.Asker, d time.Duration) error {
	if asker.Root() {
		return n.order(func(w *wishes) { w.RootPause = timeOff{n.wallClockLocked().Add(d), "root"} })
	}
	name, err := n.seated(ctx, asker)
	if err != nil {
		return fmt.Errorf("block --for: %w", err)
	}
	return n.order(func(w *wishes) { w.UserPause = timeOff{n.wallClockLocked().Add(d), name} })
}

// unblock ends all blocks for root. The person at the machine can end only a user's pause.
func (n *Node) unblock(ctx context.Context, asker control.Asker) error {
	if asker.Root() {
		return n.order(func(w *wishes) { w.apply(api.OpUnblock) })
	}
	n.mu.Lock()
	w := n.own.wishes
	n.mu.Unlock()
	switch {
	case w.Blocked || w.RootPause != timeOff{}:
		return fmt.Errorf("unblock: %w: root has blocked this node, so only root may unblock it", control.ErrForbidden)
	case w.UserPause == timeOff{}:
		return fmt.Errorf("unblock: %w: no mosixctl block --for is in effect, and only root may change the other settings of this node", control.ErrForbidden)
	}
	if _, err := n.seated(ctx, asker); err != nil {
		return fmt.Errorf("unblock: %w", err)
	}
	return n.order(func(w *wishes) { w.UserPause = timeOff{} })
}

// wallClockLocked returns the local time of the machine. It has no monotonic reading, because that
// clock stands still during a sleep.
func (n *Node) wallClockLocked() time.Time {
	return time.Now().Add(time.Duration(n.conf.ClockSkew)).Round(0).In(n.own.zone)
}

// recessLocked returns the recess at this moment. Nothing is computed in advance, so a step of the
// clock or a sleep takes effect at once.
func (n *Node) recessLocked() recess {
	return n.own.recessAt(n.wallClockLocked(), n.current().GuestHours.Week)
}

// recesses returns the other live nodes that are in a recess.
func (n *Node) recesses() map[id.Node]api.NodeWishes {
	all := map[id.Node]api.NodeWishes{}
	for _, e := range n.peer.View() {
		if w := wishesOf(e.Caps); w.OpensUnixMS != 0 && n.peer.State(e.Node) == peer.Alive {
			all[e.Node] = w
		}
	}
	return all
}

// lookAtZone reads the time zone of the machine. Its calls must not overlap.
func (n *Node) lookAtZone() {
	zone, err := n.zoneFile.Read()
	if err != nil {
		n.log.Warn("cannot read the time zone: guest_hours follow the last one, or UTC", "err", err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.own.zone = zone
}

// announce records the beginning, the change or the end of a recess.
func (n *Node) announce(was, is recess) {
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
	n.log.Info(text)
	n.event(api.Event{Kind: api.EventOwner, Text: text})
}
