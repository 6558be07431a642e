package peer

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"mosix/gossip"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/internal/transport"
)

// State is the state of a member. The values are those printed by `mosixctl status --json`.
type State string

// States of a member.
const (
	Alive   State = "alive"
	Suspect State = "suspect" // it answered neither the last direct probe nor the indirect ones
	Dead    State = "dead"
	Left    State = "left"    // it has announced its departure
	Expired State = "expired" // its certificate has expired, which ends membership; it may still run
	Removed State = "removed" // it was removed from the cluster; it may be running
)

// Member is a node that is or was in the cluster.
type Member struct {
	Name    id.Node
	PeerID  string
	Addr    netip.AddrPort // address of its memberlist listener
	State   State
	Since   time.Time // when it entered this state
	Expires time.Time // when its certificate expires; then other nodes refuse it
	Self    bool
	Admits  bool // it can admit other machines
	Cert    identity.Certificate

	// HasAuthority and HasWarrant say how it can admit machines.
	HasAuthority, HasWarrant bool
	// Lasting says that its warrant needs no renewal by the authority.
	Lasting bool
	// Ended says that it was removed, and that its agent has ended.
	Ended bool
	// OtherVersion says that its agent has another protocol.Version. The two nodes then exchange no loads.
	OtherVersion bool
}

const (
	keepLeft = 10 * time.Minute // how long a node is listed after it has left
	keepDead = 24 * time.Hour   // how long a node is listed after it has died
	keepName = 10 * time.Minute // how long a dead node's name is reserved; equals the default lease
	maxGone  = 1024             // maximum number of dead, left and expired members in the list
)

// table holds the members that this node knows. memberlist's callbacks update it while they hold
// memberlist's lock. So the methods of table must not call memberlist.
type table struct {
	self      id.Node
	selfKey   []byte
	version   uint16 // of this agent
	authority func(cert []byte, now time.Time) (identity.Certificate, error)
	now       func() time.Time

	mu      sync.Mutex
	members map[id.Node]*member
	events  []Member
	wake    chan struct{} // signals Peer.notify that events is not empty
	dirty   bool          // the set of live members has changed since roster was last called
	list    *gossip.List
}

type member struct {
	node  memberlist.Node // copy of memberlist's record
	meta  meta
	cert  identity.Certificate
	state State
	since time.Time
	gone  bool // memberlist has reported its departure or death
	seen  window
}

func newTable(ident *identity.Identity, version uint16) *table {
	return &table{
		self: ident.Name(), selfKey: ident.Cert.Key, version: version,
		authority: ident.Check,
		now:       time.Now, members: make(map[id.Node]*member), wake: make(chan struct{}, 1), list: gossip.NewList(),
	}
}

// Reasons why a node is not accepted as a member.
var (
	errOutdated = errors.New("its certificate was replaced by a later one")
	errOther    = errors.New("its metadata does not belong to it")
	errName     = errors.New("another machine has the same name")
)

// verify returns the metadata and the certificate of n, or the reason why n is not a member. If the
// error is identity.ErrExpired, both results are still valid. This node accepts its own expired
// certificate.
func (t *table) verify(n *memberlist.Node) (meta, identity.Certificate, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.verifyLocked(n)
}

func (t *table) verifyLocked(n *memberlist.Node) (meta, identity.Certificate, error) {
	known := t.members[id.Node(n.Name)]
	if known != nil && bytes.Equal(known.node.Meta, n.Meta) && known.node.Addr.Equal(n.Addr) && known.node.Port == n.Port &&
		known.state != Removed && t.now().Before(known.cert.Expires) {
		return known.meta, known.cert, nil // unchanged since the last check of the signatures
	}
	m, err := decodeMeta(n.Meta)
	if err != nil {
		return meta{}, identity.Certificate{}, err
	}
	cert, err := t.authority(m.Cert, t.now())
	var late error
	switch {
	case errors.Is(err, identity.ErrExpired):
		late, err = err, nil
	// A removed node still accepts its own certificate, and continues alone.
	case errors.Is(err, identity.ErrRemoved) && cert.Name == t.self:
		err = nil
	}
	if err != nil {
		return meta{}, identity.Certificate{}, err
	}
	addr, _ := netip.AddrFromSlice(n.Addr)
	switch {
	case cert.Name != id.Node(n.Name):
		err = fmt.Errorf("%w: it shows the certificate of %s", errOther, cert.Name)
	case !signedBy(n.Meta, cert.Key):
		err = fmt.Errorf("%w: the signature is not %s's", errOther, cert.Name)
	case addr.Unmap() != m.Addr.Unmap() || n.Port != m.Port:
		err = fmt.Errorf("%w: the metadata names %s:%d, but the member's address is %s:%d", errOther, m.Addr, m.Port, addr, n.Port)
	case !m.Addr.IsValid() || m.Addr.IsUnspecified() || m.Addr.IsMulticast() || m.Port == 0:
		err = fmt.Errorf("%w: %s:%d is not a valid node address", errMeta, m.Addr, m.Port)
	case cert.Name == t.self && !bytes.Equal(cert.Key, t.selfKey):
		err = fmt.Errorf("%w: this node has the name %s; admit the other one under another name", errName, t.self)
	case known != nil && known.cert.Serial > cert.Serial && (bytes.Equal(known.cert.Key, cert.Key) || !t.nameFreeLocked(known)):
		err = errOutdated
		if !bytes.Equal(known.cert.Key, cert.Key) && (known.meta.Addr != m.Addr || known.meta.Port != m.Port) {
			err = fmt.Errorf("%w (%s), and was admitted later: %w", errName, cert.Name, errOutdated)
		}
	}
	if err != nil {
		return meta{}, identity.Certificate{}, err
	}
	if cert.Name == t.self {
		late = nil
	}
	return m, cert, late
}

// nameFreeLocked reports whether another machine may use the name of x. After the death of a node,
// its name stays reserved for keepName, because its processes may still run on other nodes.
func (t *table) nameFreeLocked(x *member) bool {
	return x.state == Left || (x.state == Dead || x.state == Expired) && t.now().Sub(x.since) > keepName
}

// join records that memberlist has added n, if n passes verify. update does the same for a changed
// node.
func (t *table) join(n *memberlist.Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recordLocked(n, true)
}

func (t *table) update(n *memberlist.Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recordLocked(n, false)
}

func (t *table) recordLocked(n *memberlist.Node, joined bool) {
	m, cert, err := t.verifyLocked(n)
	if err != nil && !errors.Is(err, identity.ErrExpired) {
		return // not a member
	}
	x := t.members[cert.Name]
	if x == nil && err != nil {
		return // expired, and this node never knew it as a member
	}
	if x == nil {
		x = &member{}
		t.members[cert.Name] = x
	}
	if joined || x.meta.Started != m.Started {
		x.seen = window{} // after a restart, its sequence numbers may be lower
	}
	if x.meta.Addr != m.Addr {
		x.state = "" // setLocked then reports the change
	}
	x.node, x.meta, x.cert, x.gone = *n, m, cert, false
	x.node.Meta = bytes.Clone(n.Meta)
	x.node.Addr = slices.Clone(n.Addr)
	t.dirty = true
	if t.now().Before(cert.Expires) {
		t.setLocked(x, Alive)
	} else {
		t.setLocked(x, Expired)
	}
}

// remove marks the members that have been removed from the cluster. This node no longer accepts
// them.
func (t *table) remove() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, x := range t.members {
		if _, err := t.authority(x.cert.Encode(), t.now()); name != t.self && errors.Is(err, identity.ErrRemoved) {
			t.dirty = true
			t.setLocked(x, Removed)
		}
	}
}

func (t *table) leave(n *memberlist.Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	x := t.members[id.Node(n.Name)]
	if x == nil {
		return
	}
	if x.gone = true; x.state == Removed {
		return
	}
	t.dirty = true
	if x.meta.Flags&flagLeaving != 0 {
		t.setLocked(x, Left)
	} else {
		t.setLocked(x, Dead)
	}
}

// lost marks all other members as dead: this node changes its address, and must join them again.
func (t *table) lost() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, x := range t.members {
		if name != t.self && (x.state == Alive || x.state == Suspect) {
			t.dirty = true
			t.setLocked(x, Dead)
		}
	}
}

// suspect records that n did not answer a probe. answered undoes this when n answers a probe or
// sends a message.
func (t *table) suspect(n id.Node) { t.swap(n, Alive, Suspect) }

func (t *table) answered(n id.Node) { t.swap(n, Suspect, Alive) }

func (t *table) swap(n id.Node, from, to State) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if x := t.members[n]; x != nil && x.state == from {
		t.setLocked(x, to)
	}
}

func (t *table) setLocked(x *member, s State) {
	if x.state == s {
		return
	}
	x.state, x.since = s, t.now()
	t.events = append(t.events, t.publicLocked(x))
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

func (t *table) publicLocked(x *member) Member {
	return Member{
		Name: x.cert.Name, PeerID: x.cert.PeerID(), Addr: netip.AddrPortFrom(x.meta.Addr, x.meta.Port), State: x.state, Since: x.since,
		Expires: x.cert.Expires, Self: x.cert.Name == t.self, Admits: x.meta.Flags&flagAdmits != 0, Cert: x.cert,
		HasAuthority: x.meta.Flags&flagAuthority != 0, HasWarrant: x.meta.Flags&flagWarrant != 0, Lasting: x.meta.Flags&flagLasting != 0,
		Ended: x.state == Removed && x.gone, OtherVersion: x.meta.version() != t.version,
	}
}

// takeEvents returns the changes since the last call, in order.
func (t *table) takeEvents() []Member {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.events
	t.events = nil
	return e
}

// all returns all members sorted by name.
func (t *table) all() []Member {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make([]Member, 0, len(t.members))
	for _, x := range t.members {
		out = append(out, t.publicLocked(x))
	}
	slices.SortFunc(out, func(a, b Member) int { return strings.Compare(string(a.Name), string(b.Name)) })
	return out
}

func (t *table) state(n id.Node) State {
	t.mu.Lock()
	defer t.mu.Unlock()
	if x := t.members[n]; x != nil {
		return x.state
	}
	return ""
}

func (t *table) runsOtherVersion(n id.Node) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	x := t.members[n]
	return x != nil && !x.gone && x.meta.version() != t.version
}

// resolve returns the address of a member for the transport. It also finds dead members, because
// the failure detector may be wrong. If late is true, it also finds nodes whose certificate has
// expired, and removed ones.
func (t *table) resolve(n id.Node, late bool) (transport.Address, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	x := t.members[n]
	if x == nil || x.state == Left || !late && (x.state == Removed || !t.now().Before(x.cert.Expires)) {
		return transport.Address{}, false
	}
	return transport.Address{Host: x.meta.Addr.String(), P2P: int(x.meta.P2P), Direct: int(x.meta.Direct), PeerID: x.cert.PeerID()}, true
}

// target returns the memberlist node for datagrams to n.
func (t *table) target(n id.Node) (*memberlist.Node, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	x := t.members[n]
	if x == nil {
		return nil, false
	}
	node := x.node
	return &node, true
}

// accept verifies a gossip datagram: it must be from a member, signed for this node, and not a
// replay.
func (t *table) accept(raw []byte) (envelope, error) {
	e, err := openEnvelope(raw)
	if err != nil {
		return envelope{}, err
	}
	t.mu.Lock()
	x := t.members[e.From]
	var cert identity.Certificate
	member := x != nil && x.state != Removed
	if member {
		cert = x.cert
	}
	t.mu.Unlock()
	if !member || e.From == t.self || !t.now().Before(cert.Expires) {
		return envelope{}, fmt.Errorf("from %q: %w", e.From, transport.ErrNotMember)
	}
	if !sealedBy(raw, t.self, cert.Key) {
		return envelope{}, fmt.Errorf("datagram from %q: its signature is invalid", e.From)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !x.seen.fresh(e.Seq) {
		return envelope{}, fmt.Errorf("datagram from %q: it is a replay", e.From)
	}
	return e, nil
}

// roster returns the list of live members of this version, including this node. changed reports whether the list
// was rebuilt by this call. gone lists the nodes that have dropped out of it.
func (t *table) roster() (list *gossip.List, gone []id.Node, changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.dirty {
		return t.list, nil, false
	}
	t.dirty = false
	var names []id.Node
	for name, x := range t.members {
		live := (x.state == Alive || x.state == Suspect) && t.now().Before(x.cert.Expires)
		if live && x.meta.version() == t.version {
			names = append(names, name)
		}
	}
	slices.Sort(names) // otherwise runs with the same random seed would differ
	list = gossip.NewList(names...)
	for i := range t.list.Len() {
		if n := t.list.At(i); !list.Has(n) {
			gone = append(gone, n)
		}
	}
	t.list = list
	return list, gone, true
}

// prune removes members that died or left long ago, and marks members whose certificate has
// expired.
func (t *table) prune() {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	gone := 0
	for name, x := range t.members {
		age := now.Sub(x.since)
		switch x.state {
		case Left, Dead, Expired, Removed:
			if gone++; name != t.self && (x.state == Left && age > keepLeft || age > keepDead || gone > maxGone) {
				delete(t.members, name)
			}
		default:
			if !now.Before(x.cert.Expires) {
				t.dirty = true
				t.setLocked(x, Expired)
			}
		}
	}
}

// addresses returns the addresses of live and of dead members. joinForever tries the dead ones,
// because they may be back after a network outage.
func (t *table) addresses() (alive map[netip.AddrPort]bool, dead []netip.AddrPort) {
	t.mu.Lock()
	defer t.mu.Unlock()
	alive = make(map[netip.AddrPort]bool)
	for _, x := range t.members {
		a := netip.AddrPortFrom(x.meta.Addr.Unmap(), x.meta.Port)
		switch x.state {
		case Alive, Suspect:
			alive[a] = true
		case Dead:
			dead = append(dead, a)
		}
	}
	return alive, dead
}
