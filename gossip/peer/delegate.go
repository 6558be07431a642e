package peer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"mosix/internal/id"
	"mosix/internal/identity"
)

// delegate implements the callbacks of memberlist. memberlist may hold its lock while it calls
// them.
type delegate struct {
	meta     func() []byte
	inbox    chan<- []byte
	table    *table
	problems *problems
	removals func() [][]byte              // returns the node removals that this node knows
	pinged   func(id.Node, time.Duration) // Options.OnPing
	learn    func([]byte)                 // called for each removal received from another node

	// retired keeps a replaced memberlist instance from changing table. Its timers outlive Shutdown.
	retired atomic.Bool
}

var (
	_ memberlist.Delegate         = (*delegate)(nil)
	_ memberlist.AliveDelegate    = (*delegate)(nil)
	_ memberlist.MergeDelegate    = (*delegate)(nil)
	_ memberlist.EventDelegate    = (*delegate)(nil)
	_ memberlist.ConflictDelegate = (*delegate)(nil)
	_ memberlist.PingDelegate     = (*delegate)(nil)
)

// NodeMeta implements memberlist.Delegate.
func (d *delegate) NodeMeta(limit int) []byte {
	b := d.meta()
	if len(b) > limit { // impossible: a certificate has at most 300 bytes
		return nil
	}
	return b
}

// NotifyMsg implements memberlist.Delegate: it puts a gossip datagram into the inbox. The sender is
// not verified yet.
func (d *delegate) NotifyMsg(b []byte) {
	select {
	case d.inbox <- append([]byte(nil), b...):
	default: // the inbox is full
	}
}

// GetBroadcasts implements memberlist.Delegate.
func (d *delegate) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate. It returns the removals that this node knows, each
// with a two-byte length prefix. This is how nodes that were down or unreachable learn of removals.
func (d *delegate) LocalState(bool) (out []byte) {
	for _, r := range d.removals() {
		out = binary.BigEndian.AppendUint16(out, uint16(len(r)))
		out = append(out, r...)
	}
	return out
}

// MergeRemoteState implements memberlist.Delegate.
func (d *delegate) MergeRemoteState(b []byte, _ bool) {
	for len(b) >= 2 {
		n := 2 + int(binary.BigEndian.Uint16(b))
		if len(b) < n {
			return
		}
		d.learn(b[2:n])
		b = b[n:]
	}
}

// NotifyAlive implements memberlist.AliveDelegate: it refuses nodes that are not members, even if a
// member has forwarded their announcement.
func (d *delegate) NotifyAlive(n *memberlist.Node) error {
	if _, _, err := d.table.verify(n); err != nil {
		if errors.Is(err, identity.ErrExpired) {
			d.table.update(n) // a former member is shown as expired
		}
		return d.refuse(n, err)
	}
	return nil
}

// refuse records a problem for the non-member n, and returns the error for memberlist.
func (d *delegate) refuse(n *memberlist.Node, err error) error {
	// A replaced certificate is not recorded as a problem, because other nodes may still forward
	// it. Expired and removed members are not recorded either: their state shows the reason.
	if s := d.table.state(id.Node(n.Name)); s != Expired && s != Removed && (!errors.Is(err, errOutdated) || errors.Is(err, errName)) {
		d.problems.noteAt("node "+n.Address(), n.Addr.String(), d.table.refusal(n, err))
	}
	return fmt.Errorf("%s at %s is not a member: %w", n.Name, n.Address(), err)
}

// NotifyMerge implements memberlist.MergeDelegate. It refuses another node's whole member list if
// any node in it (often the sender) was never a member. Removed members and expired or replaced
// certificates do not cause a refusal: NotifyAlive filters them out.
func (d *delegate) NotifyMerge(nodes []*memberlist.Node) error {
	for _, n := range nodes {
		if n.State == memberlist.StateDead || n.State == memberlist.StateLeft {
			continue
		}
		if _, _, err := d.table.verify(n); err != nil && !errors.Is(err, identity.ErrExpired) && !errors.Is(err, identity.ErrRemoved) && !errors.Is(err, errOutdated) {
			return d.refuse(n, err)
		}
	}
	return nil
}

// NotifyJoin implements memberlist.EventDelegate.
func (d *delegate) NotifyJoin(n *memberlist.Node) {
	if !d.retired.Load() {
		d.table.join(n)
	}
}

// NotifyUpdate implements memberlist.EventDelegate.
func (d *delegate) NotifyUpdate(n *memberlist.Node) {
	if !d.retired.Load() {
		d.table.update(n)
	}
}

// NotifyLeave implements memberlist.EventDelegate.
func (d *delegate) NotifyLeave(n *memberlist.Node) {
	if !d.retired.Load() {
		d.table.leave(n)
	}
}

// AckPayload implements memberlist.PingDelegate.
func (d *delegate) AckPayload() []byte { return nil }

// NotifyPingComplete implements memberlist.PingDelegate.
func (d *delegate) NotifyPingComplete(n *memberlist.Node, took time.Duration, _ []byte) {
	d.table.answered(id.Node(n.Name))
	if d.pinged != nil {
		d.pinged(id.Node(n.Name), took)
	}
}
