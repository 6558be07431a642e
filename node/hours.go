package node

import (
	"fmt"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/hours"
	"mosix/internal/id"
	"mosix/node/api"
)

// This file closes the node to guests for a time: outside guest_hours, and after mosixctl block --for.

// recess is a time in which the node takes no guests. The zero recess means that it takes them.
type recess struct {
	what, why string // as Node.closed returns them; what is api.OffHours or api.Paused
	until     int64  // when the node takes guests again, in Unix milliseconds
}

// recessAt returns the recess at the local time now.
func (w wishes) recessAt(now time.Time, allowed hours.Week) recess {
	if allowed.Contains(now) {
		return recess{}
	}
	until := allowed.Next(now)
	return recess{api.OffHours, fmt.Sprintf("it is outside its guest_hours (%s) until %s", allowed, api.Minute(until)), until.UnixMilli()}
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
