// Package gossip spreads the loads of nodes, as a state machine without clock, network or
// goroutines. Its one invariant: a message never replaces an entry by an older one. The vector, the
// messages and the work per period are bounded, however large the cluster is.
//
// Each node keeps a vector: the newest entries of other nodes. Every period it updates its own
// entry and sends the newest half of the vector to two random nodes. If possible, one of the two is
// a node for which it has a recent entry. Each of them answers with its own entry. Receivers keep
// the newest entry of each node.
//
// docs/balancing.md has the expected ages of entries, which the tests check.
package gossip

import (
	"math/rand/v2"
	"slices"
	"time"

	"mosix/internal/id"
)

// Config holds the parameters of a Machine. A field that is 0 gets the default in its comment.
type Config struct {
	Period    time.Duration // time between two Ticks; default 1 s
	Vector    int           // maximum number of entries, including the node's own; default 64
	Fanout    int           // number of nodes that get a push each period; default 2
	Urgent    int           // number of nodes notified when this node becomes idle; default 16
	Recent    int           // age up to which an entry is recent, in periods; default 3
	Forget    int           // age at which an entry is dropped, in periods; default 120
	IdleMilli uint32        // a node is idle below this load; default 500
	BusyMilli uint32        // a node is busy at or above this load; default 1000
}

func (c Config) withDefaults() Config {
	def := func(p *int, v int) {
		if *p == 0 {
			*p = v
		}
	}
	if c.Period == 0 {
		c.Period = time.Second
	}
	def(&c.Vector, 64)
	def(&c.Fanout, 2)
	def(&c.Urgent, 16)
	def(&c.Recent, 3)
	def(&c.Forget, 120)
	if c.IdleMilli == 0 {
		c.IdleMilli = 500
	}
	if c.BusyMilli == 0 {
		c.BusyMilli = 1000
	}
	return c
}

// Ready holds the packets that the caller must send. The caller may change them.
type Ready struct{ Send []Packet }

// Machine is the gossip state machine of one node. It is not safe for concurrent use. All times
// must come from one monotonic clock of the node.
type Machine struct {
	conf   Config
	name   id.Node
	roster Roster
	rng    *rand.Rand

	self     Entry
	selfAt   time.Duration // when self was updated
	busy     bool          // the load reached BusyMilli after the last KindUrgent
	urgentAt time.Duration // when KindUrgent was last sent
	started  bool          // Update was called

	vec   []known // entries of other nodes, not sorted
	index map[id.Node]int

	send  []Packet
	order []ranked // buffer that rank reuses
}

// known is an entry with the time at which its node measured it, on this node's clock.
type known struct {
	e    Entry
	said time.Duration
}

// ranked is the key that sorts entries by age, with ties broken at random. If ties were broken by
// name, some nodes would always come last, and their entries would never be refreshed.
type ranked struct {
	said time.Duration
	tie  uint32
	i    int // index into vec
}

func newest(a, b ranked) int {
	switch {
	case a.said != b.said:
		if a.said > b.said {
			return -1
		}
		return 1
	case a.tie < b.tie:
		return -1
	case a.tie > b.tie:
		return 1
	}
	return 0
}

// New returns a Machine for the node with the given name.
func New(name id.Node, roster Roster, rng *rand.Rand, conf Config) *Machine {
	return &Machine{
		conf: conf.withDefaults(), name: name, roster: roster, rng: rng,
		self: Entry{Node: name}, index: make(map[id.Node]int), urgentAt: -1 << 62,
	}
}

// Update sets this node's entry. Call it before each Tick, before each Step with a KindPush, and
// when the load has dropped sharply. If the node has become idle, Update queues KindUrgent
// messages, at most once per period.
func (m *Machine) Update(e Entry, now time.Duration) {
	e.Node, e.Age = m.name, 0
	m.self, m.selfAt, m.started = e, now, true
	switch {
	case e.LoadMilli >= m.conf.BusyMilli:
		m.busy = true
	case m.busy && e.LoadMilli < m.conf.IdleMilli && now-m.urgentAt >= m.conf.Period:
		m.busy, m.urgentAt = false, now
		msg := Message{Kind: KindUrgent, Entries: []Entry{m.own(now)}}
		for _, n := range m.pick(m.conf.Urgent) {
			m.send = append(m.send, Packet{To: n, Msg: msg})
		}
	}
}

// Tick does the work of one period: it drops old entries and sends the vector. Different nodes
// should not call it at the same time.
func (m *Machine) Tick(now time.Duration) {
	m.forget(now)
	if !m.started {
		return
	}
	targets := m.targets(now)
	if len(targets) == 0 {
		return
	}
	msg := Message{Kind: KindPush, Entries: m.newestHalf(now)}
	for _, n := range targets {
		m.send = append(m.send, Packet{To: n, Msg: msg})
	}
}

// Step processes a received message; from names its sender. The caller has verified the sender, but
// not the entries, which may be about other nodes.
func (m *Machine) Step(from id.Node, msg Message, now time.Duration) {
	if from == m.name || !m.roster.Has(from) {
		return
	}
	for i := range msg.Entries {
		m.merge(&msg.Entries[i], now)
	}
	if msg.Kind == KindPush && m.started {
		m.send = append(m.send, Packet{To: from, Msg: Message{Kind: KindAck, Entries: []Entry{m.own(now)}}})
	}
}

// Ready returns the packets that were queued since the last call.
func (m *Machine) Ready() Ready {
	r := Ready{Send: m.send}
	m.send = nil
	return r
}

// View returns the entries of other nodes, the newest first, with their ages at the time now.
func (m *Machine) View(now time.Duration) []Entry {
	return m.AppendView(make([]Entry, 0, len(m.vec)), now)
}

// AppendView appends the entries of View to out.
func (m *Machine) AppendView(out []Entry, now time.Duration) []Entry {
	for _, r := range m.rank() {
		out = append(out, m.at(r.i, now))
	}
	return out
}

// Self returns the node's own entry, with its age.
func (m *Machine) Self(now time.Duration) Entry { return m.own(now) }

// Remove drops the entry of a node that has left or died.
func (m *Machine) Remove(n id.Node) {
	if i, ok := m.index[n]; ok {
		m.drop(i)
	}
}

func (m *Machine) own(now time.Duration) Entry {
	e := m.self
	e.Age = max(now-m.selfAt, 0)
	return e
}

func (m *Machine) at(i int, now time.Duration) Entry {
	e := m.vec[i].e
	e.Age = max(now-m.vec[i].said, 0)
	return e
}

// merge adds an entry to the vector if it is newer than the stored entry for that node. In a full
// vector, the entry of a new node replaces the oldest entry, unless the new entry is even older.
func (m *Machine) merge(e *Entry, now time.Duration) {
	if e.Node == m.name || e.Age > m.maxAge() || e.Age < 0 || !m.roster.Has(e.Node) {
		return
	}
	said := now - e.Age
	if i, ok := m.index[e.Node]; ok {
		if said > m.vec[i].said {
			m.vec[i] = known{*e, said}
		}
		return
	}
	if len(m.vec) < m.conf.Vector-1 {
		m.index[e.Node] = len(m.vec)
		m.vec = append(m.vec, known{*e, said})
		return
	}
	i := m.oldest()
	if i < 0 || m.vec[i].said > said || m.vec[i].said == said && m.rng.IntN(2) == 0 {
		return
	}
	delete(m.index, m.vec[i].e.Node)
	m.index[e.Node] = i
	m.vec[i] = known{*e, said}
}

// oldest returns the index of the oldest entry, or -1 if there is none. Among equally old ones it
// chooses at random.
func (m *Machine) oldest() int {
	best, same := -1, 0
	for i := range m.vec {
		switch {
		case best < 0 || m.vec[i].said < m.vec[best].said:
			best, same = i, 1
		case m.vec[i].said == m.vec[best].said:
			if same++; m.rng.IntN(same) == 0 {
				best = i
			}
		}
	}
	return best
}

// rank returns the vector sorted by age, newest first. The next call overwrites the result.
func (m *Machine) rank() []ranked {
	m.order = m.order[:0]
	for i := range m.vec {
		m.order = append(m.order, ranked{m.vec[i].said, m.rng.Uint32(), i})
	}
	slices.SortFunc(m.order, newest)
	return m.order
}

// newestHalf returns the node's own entry and the newest other entries, about half of the vector.
func (m *Machine) newestHalf(now time.Duration) []Entry {
	n := min((m.conf.Vector+1)/2, 1+(len(m.vec)+1)/2)
	out := append(make([]Entry, 0, n), m.own(now))
	for _, r := range m.rank() {
		if len(out) == n {
			break
		}
		out = append(out, m.at(r.i, now))
	}
	return out
}

// targets chooses the nodes that get the next push: one with a recent entry, if there is one, and
// random others. The entry need not have come from that node directly. Preferring direct senders
// would make entries 8 % older on average.
func (m *Machine) targets(now time.Duration) []id.Node {
	limit := now - time.Duration(m.conf.Recent)*m.conf.Period
	first, seen := -1, 0
	for i := range m.vec {
		if m.vec[i].said >= limit {
			if seen++; m.rng.IntN(seen) == 0 {
				first = i
			}
		}
	}
	if first < 0 {
		return m.pick(m.conf.Fanout)
	}
	n := m.vec[first].e.Node
	return append([]id.Node{n}, m.pick(m.conf.Fanout-1, n)...)
}

// pick returns up to n distinct random nodes. It excludes this node and the nodes in the argument
// but.
func (m *Machine) pick(n int, but ...id.Node) []id.Node {
	var out []id.Node
	all := m.roster.Len()
	wanted := func(c id.Node) bool {
		return c != m.name && !slices.Contains(but, c) && !slices.Contains(out, c)
	}
	if all <= 4*n {
		for _, i := range m.rng.Perm(all) {
			if c := m.roster.At(i); len(out) < n && wanted(c) {
				out = append(out, c)
			}
		}
		return out
	}
	for len(out) < n { // few draws are repeated: the roster has more than 4n nodes
		if c := m.roster.At(m.rng.IntN(all)); wanted(c) {
			out = append(out, c)
		}
	}
	return out
}

func (m *Machine) maxAge() time.Duration { return time.Duration(m.conf.Forget) * m.conf.Period }

// forget drops entries that are older than maxAge, or whose node is no longer on the roster.
func (m *Machine) forget(now time.Duration) {
	for i := len(m.vec) - 1; i >= 0; i-- {
		if now-m.vec[i].said > m.maxAge() || !m.roster.Has(m.vec[i].e.Node) {
			m.drop(i)
		}
	}
}

func (m *Machine) drop(i int) {
	last := len(m.vec) - 1
	delete(m.index, m.vec[i].e.Node)
	if i != last {
		m.vec[i] = m.vec[last]
		m.index[m.vec[i].e.Node] = i
	}
	m.vec[last] = known{}
	m.vec = m.vec[:last]
}
