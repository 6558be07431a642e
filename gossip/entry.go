package gossip

import (
	"time"

	"mosix/internal/id"
)

// NodeID is the name of a node, a string. Other modules cannot import package id.
type NodeID = id.Node

// Entry holds the load of a node, as that node measured it. It is only a hint: other nodes forward
// entries, and could change them. Before a process moves, the target itself is asked.
type Entry struct {
	Node id.Node

	LoadMilli    uint32 // run-queue length / capacity, in thousandths of a process per standard processor
	UpperMilli   uint32 // announced load, including ReserveMilli; rises at once, falls slowly
	CPUMilli     uint32 // processors, in thousandths, because a quota can be half a processor
	SpeedMilli   uint32 // speed of one processor; 1000 is the calibrated standard
	MemTotal     uint64 // bytes
	MemFree      uint64 // bytes
	Guests       uint32 // processes of other nodes that run here
	Away         uint32 // processes of this node that run elsewhere
	Caps         uint64 // features of kernel and processor, as bits; this package does not interpret them
	ReserveMilli uint32 // load reserved for incoming processes, a part of UpperMilli

	Age time.Duration // time since the node measured its load; rounded up to 10 ms in messages

	Cores Cores // zero if the node's processors are equal
}

// Cores counts the processors of a node that are not fast cores.
type Cores struct {
	Slow, PaceMilli uint16 // slow cores, and their speed in thousandths of a fast one
	Siblings        uint16 // further hardware threads of cores
}

// Kind is the type of a message. Its values are part of the wire format.
type Kind uint8

// Kinds of messages.
const (
	KindPush   Kind = 1 // the newest half of the sender's vector; the receiver answers with KindAck
	KindAck    Kind = 2 // the answer to KindPush: the entry of the node that answers
	KindUrgent Kind = 3 // the entry of a node that has just become idle; no answer
)

func (k Kind) String() string {
	switch k {
	case KindPush:
		return "push"
	case KindAck:
		return "ack"
	case KindUrgent:
		return "urgent"
	}
	return "unknown"
}

// Message is one datagram.
type Message struct {
	Kind    Kind
	Entries []Entry // the sender's own entry comes first
}

// Packet is a message with its receiver.
type Packet struct {
	To  id.Node
	Msg Message
}

// Roster is the list of live nodes. It may include this node. A Machine only reads it, so all
// machines of a simulation can share one.
type Roster interface {
	Len() int
	At(i int) id.Node
	Has(n id.Node) bool
}

// List is a Roster that does not change.
type List struct {
	nodes []id.Node
	index map[id.Node]struct{}
}

// NewList returns a Roster with these nodes.
func NewList(nodes ...id.Node) *List {
	l := &List{nodes: nodes, index: make(map[id.Node]struct{}, len(nodes))}
	for _, n := range nodes {
		l.index[n] = struct{}{}
	}
	return l
}

// Len implements Roster.
func (l *List) Len() int { return len(l.nodes) }

// At implements Roster.
func (l *List) At(i int) id.Node { return l.nodes[i] }

// Has implements Roster.
func (l *List) Has(n id.Node) bool { _, ok := l.index[n]; return ok }
